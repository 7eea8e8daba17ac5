package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/lab/harness"
)

// Parameters of the benchmark of one member with many pods.
const (
	// defaultLargeGB and maxLargeGB are the default and the limit of --large-gb.
	defaultLargeGB, maxLargeGB = 30, 1000
	largeBudgetMiB             = 1024
	// largeWriters transactions of largeBatch pods each are in flight while pods are loaded.
	largeWriters, largeBatch = 4, 96
	// One in largeUpdated pods is updated before the compaction. The compacted revisions are then
	// scattered over all files, which is the most expensive case.
	largeUpdated = 20
	// largeRate is the number of requests per second while latency is measured. Half are puts.
	largeRate, largeClients = 1000, 200
	// largeWindow is the length of the measurement before the compaction, and its minimum length
	// during the compaction.
	largeWindow = 20 * time.Second
	// largeCompactionMax limits the duration of the compaction.
	largeCompactionMax = 10 * time.Minute
	// compactionFinished is logged when all compacted revisions have been removed.
	compactionFinished = "finished scheduled compaction"
)

// largeStore is one Kvorum member that holds many pods.
type largeStore struct {
	*session
	bed    *testbed
	member *harness.Member
	kv     pb.KVClient
	pods   int
}

// measureLarge loads pods into one Kvorum member with a memory budget, measures latency before and
// during a compaction, and restarts the member.
func measureLarge(ctx context.Context, s *session) error {
	return runLarge(ctx, s, largeStore.load, largeStore.compact, largeStore.restart)
}

// runLarge starts an empty member, and runs the phases on it.
func runLarge(
	ctx context.Context, s *session, phases ...func(largeStore, context.Context) error,
) error {
	sub := withFlags(s.tools.subject, fmt.Sprintf("--memory-budget=%dMiB", largeBudgetMiB))
	c, err := s.start(ctx, withQuota(sub, (2*s.largeGB+1)*1e9), conditions{oneMember: true})
	if err != nil {
		return err
	}
	defer c.stop()
	conn, err := dial(c.Addresses()[0])
	if err != nil {
		return err
	}
	defer conn.Close()
	l := largeStore{
		session: s, bed: c, member: c.Members[0], kv: pb.NewKVClient(conn),
		pods: int(s.largeGB*1e9/((kubeload.MinPodBytes+kubeload.MaxPodBytes)/2)) + 1,
	}
	for _, phase := range phases {
		if err := phase(l, ctx); err != nil {
			return fmt.Errorf("%w; the log ends with:\n%s", err, l.member.LogTail())
		}
	}
	return nil
}

// report records a result. atMost is its target, or 0 for none.
func (l largeStore) report(metric string, value, atMost float64) error {
	return l.recordAlone(l.condition(), metric, value, atMost)
}

func (l largeStore) condition() string {
	return fmt.Sprintf("one member, %g GB of pods", l.largeGB)
}

// repeat records the results of l.runs calls of measure, and returns their median.
func (l largeStore) repeat(
	ctx context.Context, metric string, atMost float64, measure func() (float64, error),
) (float64, error) {
	values := make([]float64, l.runs)
	for n := range values {
		err := l.unthrottled(ctx, func() (err error) {
			values[n], err = measure()
			return err
		})
		if err != nil {
			return 0, err
		}
		l.progress.step("%s: %s: %.1f", l.part, metric, values[n])
	}
	result := lineAlone(l.condition(), metric, atMost, values...)
	median, _ := result.median(kvorumName)
	return median, l.record(result)
}

// reportPeak records the peak resident memory of the member's current process.
func (l largeStore) reportPeak(when string) error {
	u, err := l.member.Usage()
	if err != nil {
		return err
	}
	return l.report("peak RSS "+when+", MiB", mib(u.PeakBytes), largeBudgetMiB)
}

// timesLogged reads the whole log, because warnings about slow requests soon displace LogTail.
func timesLogged(m *harness.Member, text string) int {
	log, _ := os.ReadFile(m.Log) // a missing log makes the caller's wait fail
	return strings.Count(string(log), text)
}

func hasCompacted(m *harness.Member) bool { return timesLogged(m, compactionFinished) > 0 }

func podKey(n int) []byte { return kubeload.AppendPodName([]byte(podPrefix), n, 0) }

func (l largeStore) load(ctx context.Context) error {
	began := time.Now()
	// Pods are not created in key order. The multiplier is a prime greater than any number of pods.
	shuffled := func(i int) int { return i * 2_147_483_647 % l.pods }
	if err := l.write(ctx, l.pods, shuffled); err != nil {
		return err
	}
	took := time.Since(began)
	if keys, err := countKeys(ctx, l.member.Client); err != nil || keys != int64(l.pods) {
		return errors.Join(err, fmt.Errorf("the member has %d keys, expected %d", keys, l.pods))
	}
	written, err := writtenBytes(l.member)
	return errors.Join(err, l.report("load, MB/s", l.largeGB*1e3/took.Seconds(), 0),
		l.report("bytes written to disk per byte loaded", written/(l.largeGB*1e9), 0),
		l.write(ctx, l.pods/largeUpdated, func(i int) int { return i * largeUpdated }))
}

// write writes the pods pod(0) to pod(count-1) as fast as possible.
func (l largeStore) write(ctx context.Context, count int, pod func(int) int) error {
	var next atomic.Int64
	load := hammer.Load{Clients: largeWriters, Requests: int64(count-1)/largeBatch + 1}
	_, err := runWorkers(ctx, load, func(w int) hammer.ClientFunc {
		rng := rand.New(rand.NewPCG(uint64(w), uint64(count)))
		values := make([]byte, 0, largeBatch*kubeload.MaxPodBytes)
		return func(ctx context.Context) (string, error) {
			from := int(next.Add(largeBatch)) - largeBatch
			if every := max(count/10, 100_000); from%every < largeBatch {
				l.progress.step("%s: writing pod %d of %d", l.part, from, count)
			}
			txn, b := &pb.TxnRequest{}, values
			for i := from; i < min(from+largeBatch, count); i++ {
				n, start := pod(i), len(b)
				b = kubeload.AppendValue(b, rng, kubeload.PodBytes(n), int64(i))
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
					RequestPut: &pb.PutRequest{Key: podKey(n), Value: b[start:]},
				}})
			}
			_, err := l.kv.Txn(ctx, txn)
			return opPut, err
		}
	})
	return err
}

// p99 reads and writes random pods at a fixed rate, and returns the p99 latency in milliseconds.
// It runs for largeWindow, and then until done returns true.
func (l largeStore) p99(ctx context.Context, done func() bool) (float64, error) {
	window := largeWindow
	if l.quick {
		window /= 4
	}
	load := hammer.Load{Clients: largeClients, Rate: largeRate, Duration: largeCompactionMax}
	figures, err := runWorkersUntil(ctx, load, func(int) hammer.ClientFunc {
		rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
		var value []byte
		return func(ctx context.Context) (string, error) {
			n := rng.IntN(l.pods)
			if rng.IntN(2) == 0 {
				_, err := l.kv.Range(ctx, &pb.RangeRequest{Key: podKey(n)})
				return opGet, err
			}
			value = kubeload.AppendValue(value[:0], rng, kubeload.PodBytes(n), rng.Int64())
			_, err := l.kv.Put(ctx, &pb.PutRequest{Key: podKey(n), Value: value})
			return opPut, err
		}
	}, func(elapsed time.Duration) bool { return done() && elapsed >= window })
	if err == nil && !done() {
		err = fmt.Errorf("the compaction did not finish within %v", largeCompactionMax)
	}
	return millis(figures.Latency.P99), err
}

// settle waits for the end of flushes, which would inflate the latency.
func (l largeStore) settle(ctx context.Context) error { return l.bed.awaitIdle(ctx) }

func (l largeStore) compact(ctx context.Context) error {
	l.progress.step("%s: measuring latency before the compaction", l.part)
	if err := l.settle(ctx); err != nil {
		return err
	}
	before, err := l.repeat(ctx, fmt.Sprintf("p99 at %d requests/s, ms", largeRate), 50,
		func() (float64, error) { return l.p99(ctx, func() bool { return true }) })
	if err != nil {
		return err
	}
	now, err := l.kv.Range(ctx, &pb.RangeRequest{Key: podKey(0)})
	if err != nil {
		return err
	}
	l.progress.step("%s: measuring latency during the compaction", l.part)
	_, err = l.kv.Compact(ctx, &pb.CompactionRequest{Revision: now.Header.Revision})
	if err != nil {
		return fmt.Errorf("failed to compact: %w", err)
	}
	writtenBefore, err := writtenBytes(l.member)
	if err != nil {
		return err
	}
	began := time.Now()
	var took time.Duration
	during, err := l.p99(ctx, func() bool {
		if took == 0 && hasCompacted(l.member) {
			took = time.Since(began)
		}
		return took > 0
	})
	if err != nil {
		return err
	}
	written, err := writtenBytes(l.member)
	return errors.Join(err,
		l.report("p99 during a compaction, relative to that", during/before, 2),
		l.report("p99 during a compaction, ms", during, 0),
		l.report("disk writes meanwhile, MB/s",
			(written-writtenBefore)/1e6/time.Since(began).Seconds(), 0),
		l.report("duration of the compaction, s", took.Seconds(), 0), l.reportPeak("under load"))
}

func (l largeStore) restart(ctx context.Context) error {
	l.progress.step("%s: restarting the member", l.part)
	_, err := l.repeat(ctx, "restart until the first read, s", 10, func() (float64, error) {
		if err := l.member.Stop(time.Minute); err != nil {
			return 0, err
		}
		began := time.Now()
		if err := l.member.Start(); err != nil {
			return 0, err
		}
		err := firstRead(ctx, l.member.Client)
		return time.Since(began).Seconds(), err
	})
	if err != nil {
		return err
	}
	return l.reportPeak("during a restart")
}
