package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/transport"
)

// distant is a transport whose messages arrive in order after a fixed delay.
type distant struct {
	transport.Transport
	delay time.Duration

	mu       sync.Mutex
	previous chan struct{} // closed when the previous Send has been delivered
	pending  sync.WaitGroup
}

func (t *distant) Send(to MemberID, msgs []*raftpb.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous, done := t.previous, make(chan struct{})
	t.previous = done
	t.pending.Go(func() {
		defer close(done)
		time.Sleep(t.delay) // fake time
		if previous != nil {
			<-previous
		}
		t.Transport.Send(to, msgs)
	})
}

func (t *distant) Close() error {
	t.pending.Wait()
	return t.Transport.Close()
}

// TestOneRoundTrip sends writes and reads to all three members at a steady rate. In fake time only
// the network and the syncs take any, so each request must take one round trip, and a write also
// its own sync and at most one that was already running.
func TestOneRoundTrip(t *testing.T) {
	const roundTrip, syncTime = 30 * time.Millisecond, 2 * time.Millisecond
	for _, interval := range []time.Duration{10 * time.Millisecond, 200 * time.Microsecond} {
		t.Run(fmt.Sprint("every ", interval), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &group3{
					t: t, net: transport.NewNetwork(1), delay: roundTrip / 2, pipelining: true,
					limits: Limits{SegmentBytes: 64 << 10}, // a sync in memory copies the file
				}
				for id := range MemberID(3) {
					n := &node{id: id + 1, fs: vfs.NewCrashableMem(), syncTime: syncTime}
					g.nodes = append(g.nodes, n)
					g.start(n)
				}
				defer g.close()
				add(t, g.leader(), 0)
				for kind, all := range steadyLoad(t, g, interval) {
					slices.Sort(all)
					median, worst := all[len(all)/2], all[len(all)-1]
					t.Logf("%s: median %v, maximum %v", kind, median, worst)
					if median > roundTrip+2*syncTime || worst > roundTrip*5/4 {
						t.Errorf("%s: too slow", kind)
					}
				}
			})
		})
	}
}

// steadyLoad starts requests at random times and returns their latencies by member and kind.
func steadyLoad(t *testing.T, g *group3, interval time.Duration) map[string][]time.Duration {
	var mu sync.Mutex
	var done sync.WaitGroup
	latencies := map[string][]time.Duration{}
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 1200 {
		time.Sleep(time.Duration(rng.ExpFloat64() * float64(interval))) // fake time
		n, kind := g.nodes[i%3], [...]string{"write", "read"}[i%2]
		done.Go(func() {
			began := time.Now()
			var err error
			if kind == "write" {
				_, err = n.Propose(context.Background(), []byte("1"))
			} else {
				_, err = n.Read(context.Background())
			}
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			key := fmt.Sprintf("%s at member %d (%s)", kind, n.id, n.Leadership().Role)
			latencies[key] = append(latencies[key], time.Since(began))
		})
	}
	done.Wait()
	return latencies
}
