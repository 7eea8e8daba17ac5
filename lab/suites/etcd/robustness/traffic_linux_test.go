package robustness

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// progressInterval is the time between two progress requests on a member's watch.
const progressInterval = 100 * time.Millisecond

// workload is one of etcd's kinds of traffic, with its rates.
type workload struct {
	name    string
	traffic traffic.Traffic
	traffic.Profile
}

func newWorkload(name string, t traffic.Traffic, rates *traffic.KeyValue) workload {
	return workload{name, t, traffic.Profile{
		KeyValue: rates, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault,
	}}
}

// The workloads of etcd's exploratory tests.
var (
	etcdHigh   = newWorkload("EtcdHighTraffic", traffic.EtcdPut, &traffic.KeyValueHigh)
	etcdLeases = newWorkload("EtcdTrafficDeleteLeases", traffic.EtcdPutDeleteLease,
		&traffic.KeyValueMedium)
	kubernetesHigh = newWorkload("KubernetesHighTraffic", traffic.Kubernetes, &traffic.KeyValueHigh)
	kubernetesLow  = newWorkload("KubernetesLowTraffic", traffic.Kubernetes, &traffic.KeyValueMedium)

	exploratory = []workload{etcdHigh, etcdLeases, kubernetesHigh, kubernetesLow}
)

// recorder runs etcd's traffic and records its history. It starts the same clients as
// traffic.SimulateTraffic, which cannot be used because it fails the test if the machine is slow.
type recorder struct {
	*harness.Cluster
	clients *client.ClientSet

	stopTraffic, stopWatches func()
	// watched holds the last revision that the watch on each member has received.
	watched []atomic.Int64
}

func startRecorder(c *harness.Cluster, w workload) *recorder {
	r := &recorder{Cluster: c, clients: client.NewSet(identity.NewIDProvider(), time.Now())}
	c.T.Cleanup(r.clients.Close)
	first := r.newClient(c.Endpoints()...)
	c.Until("the history starts with a read of revision 1", func(ctx context.Context) error {
		_, err := first.Get(ctx, "key")
		return err
	})
	r.startWatches()

	var running sync.WaitGroup
	finish := make(chan struct{})
	r.stopTraffic = sync.OnceFunc(func() { close(finish); running.Wait() })
	c.T.Cleanup(r.stopTraffic)
	limiter := rate.NewLimiter(rate.Limit(w.KeyValue.MaximalQPS), w.KeyValue.BurstableQPS)
	keys, storage := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	must(c.T, traffic.SimulateKeyValueTraffic(c.Ctx, &running, w.KeyValue, c.Endpoints(), r.clients,
		w.traffic, traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: r.clients.IdentityProvider(),
			LeaseIDStorage: identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(
				w.KeyValue.MaxNonUniqueRequestConcurrency),
			KeyStore: keys, Storage: storage, Finish: finish,
		}))
	must(c.T, traffic.SimulateWatchTraffic(c.Ctx, &running, w.Watch, c.Endpoints(), r.clients,
		w.traffic, traffic.RunWatchLoopParam{
			Config: *w.Watch, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish,
			Logger: zap.NewNop(),
		}))
	if w.Compaction != nil {
		must(c.T, traffic.SimulateCompactionTraffic(c.Ctx, &running, w.Compaction, c.Endpoints(),
			r.clients, w.traffic,
			traffic.RunCompactLoopParam{Period: w.Compaction.Period, Finish: finish}))
	}
	return r
}

// newClient returns a client whose requests are part of the history.
func (r *recorder) newClient(endpoints ...string) *client.RecordingClient {
	c, err := r.clients.NewClient(endpoints)
	must(r.T, err)
	return c
}

// startWatches watches all keys on every member for the whole run.
func (r *recorder) startWatches() {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(r.Ctx)
	r.stopWatches = func() { cancel(); running.Wait() }
	r.T.Cleanup(r.stopWatches)
	r.watched = make([]atomic.Int64, len(r.Members))
	for i, m := range r.Members {
		c := r.newClient(m.Endpoint())
		running.Go(func() { runWatch(ctx, c, &r.watched[i]) })
		running.Go(func() {
			for wait.For(ctx, progressInterval) {
				_ = c.RequestProgress(ctx) // the member may be down
			}
		})
	}
}

// runWatch watches all keys, and resumes after a compaction or an error.
func runWatch(ctx context.Context, c *client.RecordingClient, watched *atomic.Int64) {
	for next := int64(2); wait.For(ctx, harness.DefaultPoll.Interval); {
		for resp := range c.Watch(ctx, "", next, true, true, false) {
			next = max(next, resp.CompactRevision)
			if n := len(resp.Events); n > 0 {
				watched.Store(resp.Events[n-1].Kv.ModRevision)
				next = watched.Load() + 1
			}
		}
	}
}

// finish stops the traffic and returns the history. The validation requires that the last write
// succeeds, and every member's watch must deliver that write.
func (r *recorder) finish() []report.ClientReport {
	r.stopTraffic()
	last := r.newClient(r.Endpoints()...)
	var revision int64
	attempts := 0
	r.Until("the last write succeeds", func(ctx context.Context) error {
		attempts++
		resp, err := last.Put(ctx, "tombstone", fmt.Sprint("attempt-", attempts))
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	for i, m := range r.Members {
		r.Until("the watch on "+m.Name+" delivers the last write", func(context.Context) error {
			if got := r.watched[i].Load(); got < revision {
				return fmt.Errorf("it is at revision %d, expected %d", got, revision)
			}
			return nil
		})
	}
	r.stopWatches()
	return r.clients.Reports()
}
