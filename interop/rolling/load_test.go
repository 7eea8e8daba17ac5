package rolling

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/interop/harness"
)

const (
	// writeInterval is the time between two writes, which go to the members in turn. Writes do not
	// wait for each other, so a lost request does not count as a pause.
	writeInterval = 40 * time.Millisecond
	writeTimeout  = 5 * time.Second
	// leaseTTL is in seconds. The lease is renewed every renewInterval.
	leaseTTL      = 5
	renewInterval = 500 * time.Millisecond
	hammerKeys    = 20
)

// load is the traffic of a test.
type load struct {
	*cluster
	writes               *harness.Load
	stopAll              context.CancelFunc
	observers            sync.WaitGroup
	hammer               *exec.Cmd
	hammerOut, hammerErr bytes.Buffer
	watched              atomic.Int64 // the revision up to which the watch has seen every revision
	faults               [][2]time.Time
}

// startLoad starts the clients, and returns once they are all active.
func (c *cluster) startLoad() *load {
	c.t.Helper()
	ctx, stopAll := context.WithCancel(c.ctx)
	l := &load{cluster: c, stopAll: stopAll}
	c.t.Cleanup(func() { stopAll(); l.observers.Wait() })

	l.hammer = exec.CommandContext(c.ctx, harness.Program(c.t, "kvorum"), append([]string{
		"hammer", "--verify", "--rate=40", "--clients=6", fmt.Sprint("--keys=", hammerKeys),
		"--warm-up=0", "--duration=1h", "--keep", "--output=json",
	}, c.clientFlags()...)...)
	l.hammer.Stdout, l.hammer.Stderr = &l.hammerOut, &l.hammerErr
	l.hammer.SysProcAttr = procs.WithParent()
	must(c.t, l.hammer.Start())

	client := c.connect(c.endpoints...)
	c.until("hammer has written its keys", func(ctx context.Context) error {
		resp, err := client.Get(ctx, "hammer/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count < hammerKeys/2 {
			err = fmt.Errorf("found %d", resp.Count)
		}
		return err
	})
	l.watched.Store(1)
	l.observers.Go(func() { l.runWatch(ctx, client) })
	l.observers.Go(func() { l.runLease(ctx, client) })
	var clients []*clientv3.Client
	for _, endpoint := range c.endpoints {
		clients = append(clients, c.connect(endpoint))
	}
	l.writes = harness.StartLoad(ctx, c.t, harness.LoadConfig{
		Writers: 1, Interval: writeInterval, Timeout: writeTimeout, Overlap: true,
		Write: func(ctx context.Context, _, n int) (harness.Write, error) {
			key := fmt.Sprint("load/", n)
			resp, err := clients[n%len(clients)].Put(ctx, key, key)
			if err != nil {
				return harness.Write{}, err
			}
			return harness.Write{Key: key, Value: key, Revision: resp.Header.Revision}, nil
		},
	})
	l.waitWrites(30)
	return l
}

// runWatch checks that a watch of all keys delivers every revision once and in order. The client
// resumes it on other members; it is created again only if its auth token is rejected, or if the
// login that precedes the watch fails during an election.
func (l *load) runWatch(ctx context.Context, client *clientv3.Client) {
	for ; ctx.Err() == nil; retry.For(ctx, 100*time.Millisecond) {
		watcher := clientv3.NewWatcher(client)
		for resp := range watcher.Watch(ctx, "", clientv3.WithPrefix(),
			clientv3.WithRev(l.watched.Load()+1)) {
			if err := resp.Err(); err != nil && ctx.Err() == nil {
				if !strings.Contains(err.Error(), rpctypes.ErrInvalidAuthToken.Error()) &&
					!isUnavailable(err) {
					l.t.Errorf("the watch failed: %v", err)
				}
			}
			for i, e := range resp.Events {
				last, next := l.watched.Load(), e.Kv.ModRevision
				if next != last+1 && (next != last || i == 0) {
					l.t.Errorf("the watch delivered revision %d after %d", next, last)
				}
				l.watched.Store(next)
			}
		}
		_ = watcher.Close()
	}
}

func isUnavailable(err error) bool {
	var known rpctypes.EtcdError
	return errors.As(err, &known) && known.Code() == codes.Unavailable
}

// runLease keeps a lease alive, and checks that it does not expire within its TTL of a renewal.
//
// etcd guarantees less. Once a lease is overdue, an etcd leader proposes an ordinary revocation,
// which it forwards if it has lost its leadership. The next leader starts the lease's timer again,
// may renew the lease, and cannot tell that revocation from a client's. A lease that has been
// overdue while etcd was running may therefore end at any time.
func (l *load) runLease(ctx context.Context, client *clientv3.Client) {
	const ttl = leaseTTL * time.Second
	var id clientv3.LeaseID
	var renewed time.Time
	var etcdRan, overdueOnEtcd bool // etcdRan refers to the time since the last renewal was sent
	for ; ctx.Err() == nil; retry.For(ctx, renewInterval) {
		attempt, cancel := context.WithTimeout(ctx, 2*renewInterval)
		sent, etcdRuns := time.Now(), l.etcdProcesses.Load() > 0
		etcdRan = etcdRan || etcdRuns
		if id == 0 {
			if resp, err := client.Grant(attempt, leaseTTL); err == nil {
				id, renewed, etcdRan, overdueOnEtcd = resp.ID, sent, etcdRuns, false
			}
		} else if _, err := client.KeepAliveOnce(attempt, id); err == nil {
			overdueOnEtcd = overdueOnEtcd || etcdRan && time.Since(renewed) >= ttl
			renewed, etcdRan = sent, etcdRuns
		} else if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			age := time.Since(renewed)
			l.logf("the lease expired %v after its renewal; overdue on etcd: %t", age,
				overdueOnEtcd)
			if age < ttl && !overdueOnEtcd {
				l.t.Errorf("lease %x expired before its TTL of %d s", id, leaseTTL)
			}
			id = 0
		}
		cancel()
	}
}

// waitWrites waits until n more writes have been acknowledged.
func (l *load) waitWrites(n int) {
	l.t.Helper()
	must(l.t, l.writes.Await(l.ctx, *stepMax, n))
}

// during runs a fault. Its duration does not count toward the limit on pauses, because the fault
// may take away the quorum while another member is being replaced.
func (l *load) during(fault func()) {
	began := time.Now()
	fault()
	l.faults = append(l.faults, [2]time.Time{began, time.Now()})
}

// finish stops the load and checks all guarantees on every member.
func (l *load) finish() {
	l.t.Helper()
	l.waitHealthy(l.members...)
	l.waitWrites(30)
	summary := l.finishHammer()
	l.writes.Stop()
	var revision int64
	for _, m := range l.members {
		revision = l.checkWrites(m)
	}
	l.until("the watch has caught up", func(context.Context) error {
		if at := l.watched.Load(); at < revision {
			return fmt.Errorf("it is at revision %d of %d", at, revision)
		}
		return nil
	})
	l.stopAll()
	l.observers.Wait()
	l.checkHashes(revision)
	longest, healthy, at := l.pauses()
	l.t.Logf("RESULT %d acknowledged writes; longest pause %v, outside faults %v (until %s); %s",
		len(l.writes.Acked()), longest.Round(time.Millisecond), healthy.Round(time.Millisecond),
		at.Format("15:04:05.000"), summary)
	if *bounds && healthy > 2*electionTimeout {
		l.t.Errorf("writes paused for %v, more than two election timeouts", healthy)
	}
}

// finishHammer interrupts hammer, which then verifies its history.
func (l *load) finishHammer() string {
	l.t.Helper()
	must(l.t, l.hammer.Process.Signal(os.Interrupt))
	err := l.hammer.Wait()
	var result struct {
		OK   bool
		Runs []struct {
			InterruptedBy string `json:"interrupted_by"`
			Verdict       json.RawMessage
		}
	}
	if json.Unmarshal(l.hammerOut.Bytes(), &result) != nil || len(result.Runs) != 1 {
		l.t.Fatalf("hammer failed: %v (%v): %s", err, context.Cause(l.ctx), &l.hammerErr)
	}
	run := result.Runs[0]
	var checked struct {
		Operations, Events, Leases int
		Notes                      []string
	}
	must(l.t, json.Unmarshal(run.Verdict, &checked))
	if !result.OK || run.InterruptedBy != "" || min(checked.Operations, checked.Events) == 0 {
		l.t.Errorf("hammer: %s %s %s", run.Verdict, run.InterruptedBy, &l.hammerErr)
	}
	return fmt.Sprintf("hammer verified %+v", checked)
}

// checkWrites checks that a member has every acknowledged write, and returns its revision.
func (l *load) checkWrites(m *member) int64 {
	l.t.Helper()
	var resp *clientv3.GetResponse
	l.until(m.Name+" returns the keys", func(ctx context.Context) (err error) {
		resp, err = l.clientOf(m).Get(ctx, "load/", clientv3.WithPrefix())
		return err
	})
	must(l.t, l.writes.CheckPuts(m.Name, resp.Kvs))
	return resp.Header.Revision
}

// checkHashes checks that all members have the same history and no alarm.
func (l *load) checkHashes(revision int64) {
	l.t.Helper()
	hashes := make(map[uint32][]string)
	for _, m := range l.members {
		l.until(m.Name+" returns its hash and has no alarm", func(ctx context.Context) error {
			status, err := l.status(ctx, m)
			if err != nil || len(status.Errors) > 0 {
				return fmt.Errorf("status %v: %w", status, err)
			}
			resp, err := l.maintenance(m).HashKV(ctx, "", revision)
			if err == nil {
				hashes[resp.Hash] = append(hashes[resp.Hash], m.Name)
			}
			return err
		})
	}
	if len(hashes) != 1 {
		l.t.Errorf("the members have different hashes at revision %d: %v", revision, hashes)
	}
}

// pauses returns the longest time without an acknowledged write, the longest such time that
// contains no fault, and the end of the latter.
func (l *load) pauses() (longest, healthy time.Duration, end time.Time) {
	acked := l.writes.Acked()
	for i := 1; i < len(acked); i++ {
		from, to := acked[i-1].Time, acked[i].Time
		longest = max(longest, to.Sub(from))
		for _, f := range l.faults {
			if f[0].Before(to) && f[1].After(from) {
				from = f[1]
			}
		}
		if pause := to.Sub(from); pause > healthy {
			healthy, end = pause, to
		}
	}
	return longest, healthy, end
}
