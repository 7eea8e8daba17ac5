package replica

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestEarlierInstallationKeepsItsData returns a machine of an earlier installation, which has
// the same IDs and a longer log, to a new group.
func TestEarlierInstallationKeepsItsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		earlier := newGroup(t, Limits{})
		for range 20 {
			add(t, earlier.nodes[2], 1)
		}
		earlier.close()
		g := newGroup(t, Limits{})
		defer g.close()
		add(t, g.nodes[0], 100)
		time.Sleep(time.Second) // a member that has received nothing would join either history
		old := g.nodes[2]
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
		old.fs = earlier.nodes[2].fs
		g.start(old)
		time.Sleep(10 * time.Second) // fake time

		if sum := add(t, g.leader(old.id), 100); sum != 200 {
			t.Errorf("the new group has the sum %d", sum)
		}
		if old.Err() != nil || old.state.Sum != 20 || old.Leadership().Leader != 0 {
			t.Errorf("the old member has the sum %d, %+v, %v", old.state.Sum, old.Status(),
				old.Err())
		}
		for _, n := range g.nodes[:2] {
			if c := n.Conflicts(); len(c) != 1 || c[0].Peer != old.id || c[0].Shared != 0 {
				t.Errorf("member %s reports %+v", n.id, c)
			}
		}
	})
}

// TestRevertedMajorityDoesNotOverwrite reverts two members while the third is down.
func TestRevertedMajorityDoesNotOverwrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		add(t, g.nodes[0], 1)
		time.Sleep(time.Second)
		var copies []*vfs.MemFS
		for _, n := range g.nodes[:2] {
			copies = append(copies, n.fs.CrashClone(vfs.CrashCloneCfg{}))
		}
		intact := g.nodes[2]
		add(t, intact, 10)
		g.close()
		for i, n := range g.nodes[:2] {
			n.fs = copies[i]
			g.start(n)
		}
		add(t, g.nodes[0], 100)
		g.start(intact)
		time.Sleep(10 * time.Second)
		if c := intact.Conflicts(); len(c) != 2 || c[0].Shared == 0 || intact.state.Sum != 11 {
			t.Errorf("the intact member has the sum %d and reports %+v", intact.state.Sum, c)
		}
	})
}

// TestMachineImages restores every member from a copy of another age. The newest copy starts last,
// and the group must continue with it.
func TestMachineImages(t *testing.T) {
	const never = -1
	truncating := Limits{LogKeepBytes: 1, LogFlushBytes: 1 << 10, SegmentBytes: 4 << 10}
	for name, c := range map[string]struct {
		// demoteAfter is the number of copies after which the last member becomes a learner.
		demoteAfter int
		limits      Limits
	}{
		"the first election waits for a voter":    {demoteAfter: never},
		"a learner sends entries":                 {demoteAfter: 0},
		"a learner sends a snapshot":              {demoteAfter: 0, limits: truncating},
		"the voters take the learner for a voter": {demoteAfter: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, c.limits)
				defer g.close()
				const writes = 200 // before each copy
				newest := g.nodes[2]
				var images []*vfs.MemFS
				for i, n := range g.nodes {
					if i == c.demoteAfter {
						demotion := Reconfiguration{Learn: []MemberID{newest.id}}
						if err := reconfigure(t, g.nodes[0], demotion); err != nil {
							t.Fatal(err)
						}
					}
					for range writes {
						add(t, g.nodes[0], 1)
					}
					time.Sleep(time.Second) // for the commit index to be saved
					synctest.Wait()
					images = append(images, n.fs.CrashClone(vfs.CrashCloneCfg{
						UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1)),
					}))
				}
				g.close()
				for i, n := range g.nodes {
					if n.fs = images[i]; n == newest {
						time.Sleep(5 * time.Second) // enough for several elections
					}
					g.start(n)
				}
				if sum := add(t, g.leader(), 1); sum != 3*writes+1 {
					t.Errorf("the sum is %d, want %d", sum, 3*writes+1)
				}
				for _, n := range g.nodes {
					if conflicts := n.Conflicts(); len(conflicts) > 0 {
						t.Errorf("member %s reports %+v", n.id, conflicts)
					}
				}
			})
		})
	}
}

func TestOnePeerDoesNotRemoveAMemberOfAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		g.leader()
		g.nodes[0].HandleRemoved(3)
		time.Sleep(time.Minute)
		add(t, g.nodes[0], 1)
	})
}
