package archive

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
	"github.com/kvorum/kvorum/replica/archive"
)

// lagMonitor continuously checks that the archive keeps up. Whenever the store and the archiving
// member have both been running for markMax, the archive must contain everything acknowledged more
// than markMax ago.
type lagMonitor struct {
	t       *testing.T
	archive archive.Store
	load    *load.Writes
	clients []*clientv3.Client
	members []*harness.Member
	store   *harness.Member // nil for a directory

	// writer tracks the archiving member's process, and stored tracks the store's.
	writer, stored uptime
	acked          []acked // oldest first
	checks         atomic.Int64

	stop context.CancelFunc
	wait sync.WaitGroup
}

// checkInterval is the time between checks.
const checkInterval = 200 * time.Millisecond

// uptime records a process and the time since which every check has seen it.
type uptime struct {
	pid int
	at  time.Time
}

func (s *uptime) see(pid int) {
	if pid == 0 || pid != s.pid {
		*s = uptime{pid, time.Now()}
	}
}

// acked is the highest revision acknowledged at a point in time.
type acked struct {
	at       time.Time
	revision int64
}

func startLagMonitor(
	t *testing.T, s archive.Store, l *load.Writes, clients []*clientv3.Client,
	members []*harness.Member, store *harness.Member,
) *lagMonitor {
	t.Helper()
	w := &lagMonitor{t: t, archive: s, load: l, clients: clients, members: members, store: store}
	ctx, stop := context.WithCancel(t.Context())
	w.stop = stop
	w.wait.Go(func() {
		every := time.NewTicker(checkInterval)
		defer every.Stop()
		for {
			select {
			case <-every.C:
				w.check(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
	return w
}

// end stops the monitor and returns the number of lag checks. It waits for at least one.
func (w *lagMonitor) end() int64 {
	for end := time.Now().Add(stepMax); w.checks.Load() == 0 && time.Now().Before(end); {
		<-time.After(checkInterval)
	}
	w.stop()
	w.wait.Wait()
	if w.checks.Load() == 0 {
		w.t.Error("the archive lag was never checked")
	}
	return w.checks.Load()
}

func (w *lagMonitor) check(ctx context.Context) {
	now := time.Now()
	w.acked = append(w.acked, acked{now, w.load.Newest()})
	for len(w.acked) > 1 && now.Sub(w.acked[1].at) > markMax {
		w.acked = w.acked[1:]
	}
	w.writer.see(w.findWriter(ctx))
	if w.store != nil {
		w.stored.see(w.store.PID())
	}
	if w.writer.pid == 0 || now.Sub(w.writer.at) < markMax || now.Sub(w.stored.at) < markMax ||
		w.store != nil && w.stored.pid == 0 || now.Sub(w.acked[0].at) < markMax {
		return
	}
	want := w.acked[0]
	c, err := archive.Load(ctx, w.archive)
	if err != nil {
		return // the store was just killed; caughtUp reports a persistent failure
	}
	w.checks.Add(1)
	if got, _ := c.Newest(); int64(got.Label) < want.revision {
		say := w.t.Logf
		if *bounds {
			say = w.t.Errorf
		}
		say("the archive is at revision %d, but %d was acknowledged %v ago; its writer has been "+
			"running for %v", got.Label, want.revision, time.Since(want.at),
			time.Since(w.writer.at))
	}
}

// findWriter returns the PID of the member that reports writing the archive, or 0 unless there is
// exactly one.
func (w *lagMonitor) findWriter(ctx context.Context) (pid int) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	writes := make([]int, len(w.clients))
	var asking sync.WaitGroup
	for i, c := range w.clients {
		asking.Go(func() {
			before := w.members[i].PID()
			s, err := c.Status(ctx, w.members[i].Client)
			if err != nil {
				return
			}
			a, ok := memberspb.ArchiveOf((*pb.StatusResponse)(s))
			if ok && a.Writes && w.members[i].PID() == before {
				writes[i] = before
			}
		})
	}
	asking.Wait()
	for _, other := range writes {
		if pid != 0 && other != 0 {
			return 0
		}
		pid = max(pid, other)
	}
	return pid
}
