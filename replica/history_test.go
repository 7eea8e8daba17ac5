package replica

import (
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
