package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// checkTime is the fake time within which every member has rewritten the record.
const checkTime = 16 * time.Second

// copyDisk copies the disk of a member once it is idle.
func copyDisk(n *node) *vfs.MemFS {
	synctest.Wait()
	return n.fs.CrashClone(vfs.CrashCloneCfg{})
}

func TestRefusedWritesAreReported(t *testing.T) {
	for _, refusal := range []error{errors.New("read-only"), group.ErrWitnessConflict} {
		withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
			g.store.with(func() { g.store.refuse = refusal })
			time.Sleep(checkTime)
			for _, n := range g.nodes {
				g.wantWitness(n, "unwritable", hasHealth(WitnessUnwritable))
			}
			g.store.with(func() { g.store.refuse = nil })
			for _, n := range g.nodes {
				g.wantWitness(n, "healthy again", hasHealth(WitnessHealthy))
			}
		})
	}
}

// collidingReader gives all members the same election timeout while collide is set.
type collidingReader struct {
	io.Reader
	collide atomic.Bool
}

func (r *collidingReader) Read(p []byte) (int, error) {
	if len(p) == 1 && r.collide.Load() {
		p[0] = 0
		return 1, nil
	}
	return r.Reader.Read(p)
}

// The copy is exact, and no member fails while it is in use. The members keep splitting the vote
// until they have stopped waiting for each other.
func TestCopyOfTheRecordIsDetected(t *testing.T) {
	random := &collidingReader{Reader: rand.Reader}
	rand.Reader = random
	defer func() { rand.Reader = random.Reader }()
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		g.stop(g.second)
		g.stop(g.first)
		random.collide.Store(true)
		copied := &memoryWitness{}
		g.store.with(func() { copied.data = g.store.data })
		g.start(g.first)
		g.witness = func(MemberID) (WitnessStore, error) { return copied, nil }
		g.start(g.second)
		time.Sleep(2 * core.WitnessStartTimeouts * time.Second)
		random.collide.Store(false)
		g.leader()
		time.Sleep(2 * time.Second)
		a, _ := g.first.Witness()
		b, _ := g.second.Witness()
		if err := errors.Join(a.Err, b.Err); err == nil ||
			!strings.Contains(err.Error(), "has a different version") {
			t.Errorf("the members report %+v and %+v", a, b)
		}
		wantWriteWithin(t, g.first, 0)
	})
}

// cachedWitness loads from a cache until the given time, but writes to the store.
type cachedWitness struct {
	*memoryWitness
	cache memoryWitness
	until time.Time
}

func (w *cachedWitness) Load(ctx context.Context) ([]byte, string, error) {
	if time.Now().Before(w.until) {
		return w.cache.Load(ctx)
	}
	return w.memoryWitness.Load(ctx)
}

// Swap is slow, so that the other member writes first.
func (w *cachedWitness) Swap(ctx context.Context, version string, data []byte) error {
	time.Sleep(500 * time.Millisecond)
	return w.memoryWitness.Swap(ctx, version, data)
}

func TestStaleCacheIsNotTakenForACopy(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		g.stop(g.second)
		g.stop(g.first)
		// Only one member loads through the cache, which holds the newest record that it has seen.
		behind := &cachedWitness{memoryWitness: g.store}
		g.store.with(func() { behind.cache.data = g.store.data })
		g.start(g.first)
		g.witness = func(MemberID) (WitnessStore, error) { return behind, nil }
		behind.until = time.Now().Add(5 * time.Second)
		g.start(g.second)
		for _, n := range g.nodes {
			g.wantWitness(n, "healthy", hasHealth(WitnessHealthy))
		}
	})
}

func TestRevertedMemberDoesNotLead(t *testing.T) {
	for name, c := range map[string]struct{ age, headStart time.Duration }{
		"both start together":      {0, 0},
		"it starts somewhat first": {0, 4200 * time.Millisecond},
		"it starts long before":    {checkTime, time.Minute},
	} {
		for _, wasLeader := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
					reverted, intact := g.second, g.first
					if wasLeader {
						reverted, intact = intact, reverted
					}
					old := copyDisk(reverted)
					add(t, intact, 5)
					time.Sleep(c.age)
					g.stop(g.second)
					g.stop(g.first)
					reverted.fs = old
					g.start(reverted)
					time.Sleep(c.headStart)
					g.start(intact)
					if sum := add(t, intact, 1); sum != 6 {
						t.Errorf("the sum is %d, want 6", sum)
					}
				})
			})
		}
	}
}

func TestWitnessShowsThatAllMembersWereReverted(t *testing.T) {
	withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
		first, second := copyDisk(g.first), copyDisk(g.second)
		for range 5 {
			add(t, g.first, 1)
		}
		time.Sleep(checkTime)
		g.stop(g.second)
		g.stop(g.first)
		g.first.fs, g.second.fs = first, second
		g.start(g.first)
		g.start(g.second)
		g.wantWitness(g.leader(), "invalid", func(s WitnessStatus) bool {
			return s.Health == WitnessInvalid && strings.Contains(s.Err.Error(), "older copies")
		})
	})
}

func TestFollowerStartsAloneAfterAShutdown(t *testing.T) {
	for name, announced := range map[string]bool{"together": true, "one after another": false} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, 2, func(t *testing.T, g *witnessGroup) {
				add(t, g.first, 5)
				if announced {
					g.first.BeginShutdown()
				}
				g.stop(g.second)
				g.wantWitness(g.first, "engaged only while it serves", func(s WitnessStatus) bool {
					return s.Engaged != announced
				})
				g.stop(g.first)
				g.start(g.second)
				wantWriteWithin(t, g.second, 6*time.Second)
			})
		})
	}
}
