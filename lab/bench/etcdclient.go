package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/prometheus/procfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/lab/harness"
)

// podBytes is the size of a pod, and podPrefix the prefix of all pods.
const podBytes, podPrefix = 12_000, "/registry/pods/"

func podName(n int) string { return string(podKey(n)) }

// etcdClients holds one instance of etcd's Go client for each member, as if each member had its own
// API server.
type etcdClients []*clientv3.Client

// connect returns a client for each member. The caller must close them.
func (b *testbed) connect(ctx context.Context) (all etcdClients, err error) {
	for _, m := range b.Members {
		c, err := b.connectTo(ctx, m)
		if err != nil {
			all.close()
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

func (b *testbed) connectTo(ctx context.Context, m *harness.Member) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: []string{m.Client}, TLS: b.TLS, Context: ctx, Logger: zap.NewNop(),
	})
}

func (all etcdClients) close() {
	for _, c := range all {
		_ = c.Close() // It reports a canceled context, and no request is in flight.
	}
}

// of returns the client of worker n.
func (all etcdClients) of(n int) *clientv3.Client { return all[n%len(all)] }

// putAll writes the keys key(0) to key(count-1).
func (all etcdClients) putAll(ctx context.Context, count, size int, key func(int) string) error {
	var next atomic.Int64
	l := hammer.Load{Clients: fillClients, Requests: int64(count)}
	_, err := runWorkers(ctx, l, func(n int) hammer.ClientFunc {
		values := newObjectValues()
		return func(ctx context.Context) (string, error) {
			_, err := all.of(n).Put(ctx, key(int(next.Add(1))-1), values.next(size))
			return opPut, err
		}
	})
	return err
}

// objectValues generates values that compress like Kubernetes objects. It copies them from a
// corpus, which costs little CPU. It is not safe for concurrent use.
type objectValues struct {
	random *rand.Rand
	buffer []byte
}

func newObjectValues() *objectValues {
	return &objectValues{random: rand.New(rand.NewPCG(rand.Uint64(), 0))}
}

func (v *objectValues) next(size int) string {
	v.buffer = kubeload.AppendValue(v.buffer[:0], v.random, size, v.random.Int64())
	return string(v.buffer)
}

// writtenBytes returns the number of bytes that the members have written to their disks.
func writtenBytes(members ...*harness.Member) (sum float64, err error) {
	for _, m := range members {
		p, err := procfs.NewProc(m.PID())
		if err != nil {
			return 0, err
		}
		io, err := p.IO()
		if err != nil {
			return 0, err
		}
		sum += float64(io.WriteBytes)
	}
	return sum, nil
}

// withFlags returns the subject with further flags. Those of --kvorum-flag take precedence.
func withFlags(sub subject, flags ...string) subject {
	sub.system.Flags = slices.Concat(flags, sub.system.Flags)
	return sub
}

// withQuota returns the subject with a quota that fits the largest workloads.
func withQuota(sub subject, quotaBytes float64) subject {
	return withFlags(sub, fmt.Sprintf("--quota-backend-bytes=%.0f", quotaBytes))
}

// compare measures each system s.runs times, in alternating order, and records one line for each of
// the given ones. measure returns a value for each line, and is repeated if the disk was throttled.
func (s *session) compare(
	ctx context.Context, lines []line, measure func(subject) ([]float64, error),
) error {
	return s.compareRuns(ctx, s.subjects, s.runs, lines, measure)
}

// compareRuns is like compare. A system may lack the values of the last lines.
func (s *session) compareRuns(
	ctx context.Context, subjects []subject, runs int, lines []line,
	measure func(subject) ([]float64, error),
) error {
	for i := range lines {
		lines[i].Values = map[string][]float64{}
	}
	for n := range runs {
		for i := range subjects {
			sub := subjects[(i+n)%len(subjects)]
			var values []float64
			err := s.unthrottled(ctx, func() (err error) {
				values, err = measure(sub)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s, %s: %w", lines[0].Condition, sub.name, err)
			}
			for j, l := range lines[:len(values)] {
				s.progress.step("%s: %s: %s: "+l.Format, l.Condition, sub.name, l.Metric, values[j])
				l.Values[sub.name] = append(l.Values[sub.name], values[j])
			}
		}
	}
	return s.record(lines...)
}
