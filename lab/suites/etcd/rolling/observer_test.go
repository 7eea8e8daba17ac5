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

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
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

// observer checks a rollout from the clients' side: with hammer, a watch, a lease and writes.
type observer struct {
	*rollout
	writes               *load.Writes
	stopAll              context.CancelFunc
	running              sync.WaitGroup
	hammer               *exec.Cmd
	hammerOut, hammerErr bytes.Buffer
	watched              atomic.Int64 // the revision up to which the watch has seen every revision
	faults               [][2]time.Time
}

// observe starts the clients, and returns once they are all active.
func (c *rollout) observe() *observer {
	c.T.Helper()
	ctx, stopAll := context.WithCancel(c.Ctx)
	o := &observer{rollout: c, stopAll: stopAll}
	c.T.Cleanup(func() { stopAll(); o.running.Wait() })

	o.hammer = c.Command(c.Ctx, append([]string{
		harness.Program(c.T, "kvorum"),
		"hammer", "--verify", "--rate=40", "--clients=6", fmt.Sprint("--keys=", hammerKeys),
		"--warm-up=0", "--duration=1h", "--keep", "--output=json",
	}, c.ClientFlags(c.endpoints...)...)...)
	o.hammer.Stdout, o.hammer.Stderr = &o.hammerOut, &o.hammerErr
	must(c.T, o.hammer.Start())

	client := c.Connect(c.endpoints...)
	c.Until("hammer has written its keys", func(ctx context.Context) error {
		resp, err := client.Get(ctx, "hammer/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count < hammerKeys/2 {
			err = fmt.Errorf("found %d", resp.Count)
		}
		return err
	})
	o.watched.Store(1)
	o.running.Go(func() { o.runWatch(ctx, client) })
	o.running.Go(func() { o.runLease(ctx, client) })
	var clients []*clientv3.Client
	for _, endpoint := range c.endpoints {
		clients = append(clients, c.Connect(endpoint))
	}
	o.writes = load.Start(ctx, c.T, load.Config{
		Writers: 1, Interval: writeInterval, Timeout: writeTimeout, Overlap: true,
		Write: load.Puts("load/", clients...),
	})
	o.waitWrites(30)
	return o
}

// runWatch checks that a watch of all keys delivers every revision once and in order. The client
// resumes it on other members; it is created again only if its auth token is rejected, or if the
// login that precedes the watch fails during an election.
func (o *observer) runWatch(ctx context.Context, client *clientv3.Client) {
	for ; ctx.Err() == nil; wait.For(ctx, 100*time.Millisecond) {
		watcher := clientv3.NewWatcher(client)
		for resp := range watcher.Watch(ctx, "", clientv3.WithPrefix(),
			clientv3.WithRev(o.watched.Load()+1)) {
			if err := resp.Err(); err != nil && ctx.Err() == nil {
				if !strings.Contains(err.Error(), rpctypes.ErrInvalidAuthToken.Error()) &&
					!isUnavailable(err) {
					o.T.Errorf("the watch failed: %v", err)
				}
			}
			for i, e := range resp.Events {
				last, next := o.watched.Load(), e.Kv.ModRevision
				if next != last+1 && (next != last || i == 0) {
					o.T.Errorf("the watch delivered revision %d after %d", next, last)
				}
				o.watched.Store(next)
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
func (o *observer) runLease(ctx context.Context, client *clientv3.Client) {
	const ttl = leaseTTL * time.Second
	var id clientv3.LeaseID
	var renewed time.Time
	var etcdRan, overdueOnEtcd bool // etcdRan refers to the time since the last renewal was sent
	for ; ctx.Err() == nil; wait.For(ctx, renewInterval) {
		attempt, cancel := context.WithTimeout(ctx, 2*renewInterval)
		sent, etcdRuns := time.Now(), o.etcdProcesses.Load() > 0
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
			o.logf("the lease expired %v after its renewal; overdue on etcd: %t", age,
				overdueOnEtcd)
			if age < ttl && !overdueOnEtcd {
				o.T.Errorf("lease %x expired before its TTL of %d s", id, leaseTTL)
			}
			id = 0
		}
		cancel()
	}
}

// waitWrites waits until n more writes have been acknowledged.
func (o *observer) waitWrites(n int) {
	o.T.Helper()
	must(o.T, o.writes.Await(o.Ctx, *stepMax, n))
}

// during runs a fault. Its duration does not count toward the limit on pauses, because the fault
// may take away the quorum while another member is being replaced.
func (o *observer) during(fault func()) {
	began := time.Now()
	fault()
	o.faults = append(o.faults, [2]time.Time{began, time.Now()})
}

// finish stops the load and checks all guarantees on every member.
func (o *observer) finish() {
	o.T.Helper()
	o.AwaitServing(o.Members...)
	o.waitWrites(30)
	summary := o.finishHammer()
	must(o.T, o.writes.Verify("load/", o.Members...))
	revision := o.Members[0].Header().Revision
	o.Until("the watch has caught up", func(context.Context) error {
		if at := o.watched.Load(); at < revision {
			return fmt.Errorf("it is at revision %d of %d", at, revision)
		}
		return nil
	})
	o.stopAll()
	o.running.Wait()
	o.checkHashes(revision)
	longest, healthy, at := o.pauses()
	o.T.Logf("RESULT %d acknowledged writes; longest pause %v, outside faults %v (until %s); %s",
		len(o.writes.Acked()), longest.Round(time.Millisecond), healthy.Round(time.Millisecond),
		at.Format("15:04:05.000"), summary)
	if *bounds && healthy > 2*electionTimeout {
		o.T.Errorf("writes paused for %v, more than two election timeouts", healthy)
	}
}

// finishHammer interrupts hammer, which then verifies its history.
func (o *observer) finishHammer() string {
	o.T.Helper()
	must(o.T, o.hammer.Process.Signal(os.Interrupt))
	err := o.hammer.Wait()
	var result struct {
		OK   bool
		Runs []struct {
			InterruptedBy string `json:"interrupted_by"`
			Verdict       json.RawMessage
		}
	}
	if json.Unmarshal(o.hammerOut.Bytes(), &result) != nil || len(result.Runs) != 1 {
		o.T.Fatalf("hammer failed: %v (%v): %s", err, context.Cause(o.Ctx), &o.hammerErr)
	}
	run := result.Runs[0]
	var checked struct {
		Operations, Events, Leases int
		Notes                      []string
	}
	must(o.T, json.Unmarshal(run.Verdict, &checked))
	if !result.OK || run.InterruptedBy != "" || min(checked.Operations, checked.Events) == 0 {
		o.T.Errorf("hammer: %s %s %s", run.Verdict, run.InterruptedBy, &o.hammerErr)
	}
	return fmt.Sprintf("hammer verified %+v", checked)
}

// checkHashes checks that all members have the same history and no alarm.
func (o *observer) checkHashes(revision int64) {
	o.T.Helper()
	hashes := make(map[uint32][]string)
	for _, m := range o.Members {
		o.Until(m.Name+" returns its hash and has no alarm", func(ctx context.Context) error {
			status, err := m.Status(ctx)
			if err != nil || len(status.Errors) > 0 {
				return fmt.Errorf("status %v: %w", status, err)
			}
			resp, err := m.Maintenance().HashKV(ctx, "", revision)
			if err == nil {
				hashes[resp.Hash] = append(hashes[resp.Hash], m.Name)
			}
			return err
		})
	}
	if len(hashes) != 1 {
		o.T.Errorf("the members have different hashes at revision %d: %v", revision, hashes)
	}
}

// pauses returns the longest time without an acknowledged write, the longest such time that
// contains no fault, and the end of the latter.
func (o *observer) pauses() (longest, healthy time.Duration, end time.Time) {
	acked := o.writes.Acked()
	for i := 1; i < len(acked); i++ {
		from, to := acked[i-1].Time, acked[i].Time
		longest = max(longest, to.Sub(from))
		for _, f := range o.faults {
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
