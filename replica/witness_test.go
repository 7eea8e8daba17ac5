package replica

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// memoryWitness is a WitnessStore with injectable faults.
type memoryWitness struct {
	mu      sync.Mutex
	data    []byte
	swaps   int
	refuse  error         // if set, the result of every Swap
	latency time.Duration // of each call, in fake time
	hang    chan struct{} // if set, calls block until it is closed, regardless of their context
	hanging int
}

func (w *memoryWitness) with(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *memoryWitness) wait() {
	w.mu.Lock()
	latency, hang := w.latency, w.hang
	if hang != nil {
		w.hanging++
	}
	w.mu.Unlock()
	if time.Sleep(latency); hang != nil {
		<-hang
	}
}

func (w *memoryWitness) Load(context.Context) (data []byte, version string, err error) {
	w.wait()
	if w.with(func() { data = w.data }); data == nil {
		return nil, "", group.ErrWitnessMissing
	}
	return data, string(data), nil
}

func (w *memoryWitness) Swap(_ context.Context, version string, data []byte) error {
	w.wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refuse != nil {
		return w.refuse
	}
	if version != string(w.data) {
		return group.ErrWitnessConflict
	}
	w.data = data
	w.swaps++
	return nil
}

// witnessGroup is a group with a witness, and its leader and one follower at the start.
type witnessGroup struct {
	*group3
	stores        sync.Map // *memoryWitness by ID
	store         *memoryWitness
	first, second *node
}

// withWitness runs test on a group of the given size in fake time.
func withWitness(t *testing.T, members MemberID, test func(*testing.T, *witnessGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &witnessGroup{group3: &group3{t: t, net: transport.NewNetwork(1), pipelining: true}}
		g.witness = func(id MemberID) (WitnessStore, error) {
			store, _ := g.stores.Load(id)
			return store.(WitnessStore), nil
		}
		for id := range members {
			g.voters = append(g.voters, id+1)
			g.nodes = append(g.nodes, &node{id: id + 1, fs: vfs.NewCrashableMem()})
		}
		for _, n := range g.nodes {
			g.start(n)
		}
		defer time.Sleep(time.Minute) // for the calls that Close does not wait for
		defer g.close()
		g.first = g.leader()
		g.second = g.nodes[g.first.id%members]
		g.mustChange(Reconfiguration{AddWitness: g.create()})
		time.Sleep(time.Second)
		test(t, g)
	})
}

func (g *witnessGroup) create() MemberID {
	id := NewWitnessID()
	g.store = &memoryWitness{}
	g.stores.Store(id, g.store)
	if err := CreateWitness(g.t.Context(), g.store, id); err != nil {
		g.t.Fatal(err)
	}
	return id
}

func (g *witnessGroup) change(r Reconfiguration) error {
	ctx, cancel := context.WithTimeout(g.t.Context(), 30*time.Second)
	defer cancel()
	_, err := g.leader().Reconfigure(ctx, r)
	return err
}

func (g *witnessGroup) mustChange(r Reconfiguration) {
	g.t.Helper()
	if err := g.change(r); err != nil {
		g.t.Fatal(err)
	}
}

func (g *witnessGroup) stop(n *node) {
	if err := n.Close(); err != nil {
		g.t.Fatal(err)
	}
}

// wantWitness checks n's view of the witness after ten seconds. It waits longer if necessary,
// because an election can take any number of rounds.
func (g *witnessGroup) wantWitness(n *node, what string, is func(WitnessStatus) bool) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(time.Second) {
		s, ok := n.Witness()
		if ok && is(s) {
			return
		}
		if time.Now().After(deadline) {
			g.t.Fatalf("member %s: want a witness that is %s, got %+v", n.id, what, s)
		}
	}
}

func hasHealth(want WitnessHealth) func(WitnessStatus) bool {
	return func(s WitnessStatus) bool {
		return s.Health == want && (s.Err == nil) == (want == WitnessHealthy)
	}
}

// wantWriteWithin checks that n serves a write and a read within limit.
func wantWriteWithin(t *testing.T, n *node, limit time.Duration) {
	t.Helper()
	began := time.Now()
	add(t, n, 1)
	if _, err := n.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > limit {
		t.Errorf("member %s served after %v, want at most %v", n.id, took, limit)
	}
}

func TestWitnessIsUnusedWithoutFaults(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		before, _ := g.first.Witness()
		for i := range 200 {
			wantWriteWithin(t, g.nodes[i%2], 0)
		}
		if now, _ := g.first.Witness(); now.Loads != before.Loads || now.Swaps != before.Swaps {
			t.Errorf("requests caused calls: %+v, then %+v", before, now)
		}
		if progress, _ := g.first.Progress(t.Context()); len(progress) != 2 {
			t.Errorf("the witness is listed as a member: %+v", progress)
		}
		hang := make(chan struct{})
		defer close(hang)
		var swaps int
		g.store.with(func() { g.store.hang, swaps = hang, g.store.swaps })
		time.Sleep(time.Minute)
		g.wantWitness(g.first, "unreachable", hasHealth(WitnessUnreachable))
		wantWriteWithin(t, g.second, 0)
		if err := g.first.TransferLeadership(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		wantWriteWithin(t, g.first, 0)
		g.store.with(func() {
			if g.store.hanging != 2*maxWitnessCalls || g.store.swaps != swaps {
				t.Errorf("%d calls hang, and there were %d swaps", g.store.hanging, g.store.swaps)
			}
		})
	})
}

func TestWitnessFailover(t *testing.T) {
	for name, c := range map[string]struct {
		members        MemberID
		leader, kill   bool
		latency, limit time.Duration
	}{
		"silent follower":      {2, false, false, 0, time.Second},
		"silent leader":        {2, true, false, 0, 2300 * time.Millisecond},
		"killed leader":        {2, true, true, 0, time.Second},
		"follower, slow store": {2, false, false, time.Second, 3 * time.Second},
		"leader, slow store":   {2, true, false, time.Second, 6 * time.Second},
		"site of followers":    {4, false, false, 0, time.Second},
		"site of the leader":   {4, true, true, 0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, c.members, func(t *testing.T, g *witnessGroup) {
				g.store.with(func() { g.store.latency = c.latency })
				var lost []*node
				left := g.first
				for i := range c.members / 2 {
					lost = append(lost, g.nodes[(g.first.id+i)%c.members])
				}
				if c.leader {
					left, lost[0] = lost[0], left
				}
				for _, n := range lost {
					g.net.Isolate(n.id, true)
					synctest.Wait() // a heartbeat that arrives later would refute PeerDown
					for _, other := range g.nodes {
						if c.kill {
							other.PeerDown(n.id)
						}
					}
				}
				for _, n := range lost {
					if c.leader {
						g.stop(n) // or it would reach the witness first
					}
				}
				wantWriteWithin(t, left, c.limit)
				g.wantWitness(left, "engaged", func(s WitnessStatus) bool {
					return s.Engaged && s.SingleCopy == (c.members == 2)
				})
				for _, n := range lost {
					if g.net.Isolate(n.id, false); c.leader {
						g.start(n)
					}
				}
				g.wantWitness(left, "released", func(s WitnessStatus) bool {
					return !s.Engaged && !s.SingleCopy && !s.LastContact.IsZero()
				})
			})
		})
	}
}

// A member whose disk stalls still responds to heartbeats.
func TestWitnessReplacesAStalledDisk(t *testing.T) {
	for _, leader := range []bool{false, true} {
		withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
			stalled, working := g.second, g.first
			if leader {
				stalled, working = working, stalled
			}
			stall := make(chan struct{})
			defer close(stall)
			stalled.stall.Store(&stall)
			wantWriteWithin(t, working, 3*time.Second)
		})
	}
}

func TestWitnessIgnoresAWrongPeerDown(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		term := g.first.Leadership().Term
		g.second.PeerDown(g.first.id)
		before, _ := g.second.Witness()
		g.wantWitness(g.second, "unused", func(s WitnessStatus) bool {
			return s.Swaps == before.Swaps
		})
		if now := g.leader().Leadership().Term; now != term {
			t.Errorf("term %d, then %d", term, now)
		}
	})
}

func TestMemberThatMissedWritesNeverLeads(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		g.stop(g.second)
		add(t, g.first, 5)
		g.stop(g.first)
		g.start(g.second)
		g.wantWitness(g.second, "denying its vote", func(s WitnessStatus) bool {
			return s.Blocked && s.Record.Member == g.first.id && g.second.Leadership().Leader == 0
		})
		g.stop(g.second)
		g.start(g.first)
		if sum := add(t, g.first, 1); sum != 6 {
			t.Errorf("the sum is %d after the engaged member restarted alone, want 6", sum)
		}
	})
}

func TestMissingRecordIsNeverRecreated(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		var record []byte
		g.store.with(func() { record, g.store.data = g.store.data, nil })
		before, _ := g.second.Witness()
		g.stop(g.first)
		g.wantWitness(g.second, "missing", hasHealth(WitnessMissing))
		g.store.with(func() { g.store.data = record[:len(record)/2] })
		g.wantWitness(g.second, "corrupt", hasHealth(WitnessInvalid))
		g.store.with(func() {
			g.store.data = group.WitnessRecord{Witness: NewWitnessID(), Sequence: 1}.Encode()
		})
		g.wantWitness(g.second, "foreign", hasHealth(WitnessInvalid))
		if s, _ := g.second.Witness(); s.Swaps != before.Swaps ||
			g.second.Leadership().Leader != 0 {
			t.Fatalf("the member used a witness without a record: %+v", s)
		}
		g.store.with(func() { g.store.data = record })
		wantWriteWithin(t, g.second, 3*time.Second)
	})
}

// The record is rolled back while all members are down, and the member that missed the engagement
// has no way to notice.
func TestRollbackIsDetectedAfterARestart(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		var old []byte
		g.store.with(func() { old = g.store.data })
		g.stop(g.second)
		add(t, g.first, 5)
		g.stop(g.first)
		g.store.with(func() { g.store.data = old })
		for _, n := range []*node{g.first, g.second} {
			g.start(n)
			g.wantWitness(n, "invalid", hasHealth(WitnessInvalid))
			if n.Leadership().Leader != 0 {
				t.Fatalf("member %s leads with an invalid witness", n.id)
			}
			g.stop(n)
		}
		g.start(g.first)
		g.start(g.second)
		invalid, _ := g.first.Witness()
		g.mustChange(Reconfiguration{AddWitness: g.create(), RemoveWitness: invalid.ID})
		g.wantWitness(g.second, "replaced", hasHealth(WitnessHealthy))
	})
}

func TestWitnessChanges(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		old, other := g.first.Status().Config.Witness, NewWitnessID()
		for _, c := range []struct {
			change Reconfiguration
			want   error
		}{
			{Reconfiguration{AddWitness: other}, ErrBadChange},
			{Reconfiguration{AddWitness: 3, RemoveWitness: old}, ErrBadChange},
			{Reconfiguration{AddWitness: old, RemoveWitness: old}, ErrBadChange},
			{Reconfiguration{Learn: []MemberID{other}}, ErrBadChange},
			{Reconfiguration{Remove: []MemberID{g.second.id}}, ErrBadChange},
			{Reconfiguration{RemoveWitness: other}, ErrNotMember},
		} {
			if err := g.change(c.change); !errors.Is(err, c.want) {
				t.Errorf("%+v: got %v, want %v", c.change, err, c.want)
			}
		}
		// An engaged leader can replace a lost witness, and remove it along with the lost member.
		g.stop(g.second)
		add(t, g.first, 1)
		g.store.with(func() { g.store.data = nil })
		next := g.create()
		g.mustChange(Reconfiguration{AddWitness: next, RemoveWitness: old})
		g.wantWitness(g.first, "new", func(s WitnessStatus) bool {
			return s.ID == next && s.Engaged
		})
		g.mustChange(Reconfiguration{Remove: []MemberID{g.second.id}, RemoveWitness: next})
		wantWriteWithin(t, g.first, 0)
		synctest.Wait()
		if s, ok := g.first.Witness(); ok {
			t.Errorf("the removed witness is still reported: %+v", s)
		}
	})
}
