package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/hammer"
)

// Parameters of the benchmark of one member with many small keys.
const (
	manyKeys, manyKeysValueBytes = 1_000_000, 100
	// manyKeysCallers share one client. They write manyKeysBatch keys in a transaction.
	manyKeysCallers, manyKeysBatch = 8, 125
	manyKeysGets, manyKeysPages    = 20_000, 400
	// A page has the first manyKeysPageKeys of a prefix with manyKeysPerPrefix keys.
	manyKeysPageKeys, manyKeysPerPrefix = 500, 1000
)

// Metrics of the many keys.
const (
	manyKeysRestartMetric = "restart after a kill, s"
	manyKeysPeakMetric    = "peak RSS after the restart, MiB"
	manyKeysGetP99Metric  = "get, p99, ms"
)

// manyKeysRun is the result of one system in one run.
type manyKeysRun struct {
	load, restart        time.Duration
	gets, pages          hammer.Figures
	peakBytes, diskBytes int64
}

func measureManyKeys(ctx context.Context, s *session) error {
	keys := smallKeys{s.scaled(manyKeys), manyKeysValueBytes}
	title := "one member, " + withCommas(fmt.Sprint(keys.count)) + " small keys"
	return s.compare(ctx, []line{
		{Condition: title, Metric: "load, s", Format: "%.1f"},
		{Condition: title, Metric: manyKeysRestartMetric, Format: "%.1f"},
		{Condition: title, Metric: manyKeysPeakMetric, Format: "%.0f"},
		{Condition: title, Metric: "get, p50, ms", Format: "%.2f"},
		{Condition: title, Metric: manyKeysGetP99Metric, Format: "%.2f"},
		{Condition: title, Metric: "page, p50, ms", Format: "%.1f"},
		{Condition: title, Metric: "page, p99, ms", Format: "%.1f"},
		{Condition: title, Metric: "disk space, MiB", Format: "%.0f"},
	}, func(sub subject) ([]float64, error) {
		s.progress.step("%s: %s: writing %d keys", s.part, sub.name, keys.count)
		b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{oneMember: true})
		if err != nil {
			return nil, err
		}
		defer b.stop()
		r, err := keys.run(ctx, b)
		return []float64{
			r.load.Seconds(), r.restart.Seconds(), mib(r.peakBytes),
			millis(r.gets.Latency.P50), millis(r.gets.Latency.P99),
			millis(r.pages.Latency.P50), millis(r.pages.Latency.P99), mib(r.diskBytes),
		}, err
	})
}

// smallKeys is a set of keys of 50 bytes.
type smallKeys struct{ count, valueBytes int }

func (k smallKeys) String() string {
	return withCommas(fmt.Sprint(k.count)) + " × " + withCommas(fmt.Sprint(k.valueBytes)) + " B"
}

func (k smallKeys) prefix(n int) string {
	return fmt.Sprintf("%swarehouse-%03d/", allPrefix, n%max(k.count/manyKeysPerPrefix, 1))
}

// key scatters consecutive numbers. The multiplier is odd, so all keys are distinct.
func (k smallKeys) key(n int) string {
	return fmt.Sprintf("%sarticles/%016x", k.prefix(n), uint64(n)*0xd1342543de82ef95)
}

// run loads an empty member, kills and restarts it, and reads from it.
func (k smallKeys) run(ctx context.Context, b *testbed) (r manyKeysRun, err error) {
	member := b.Members[0]
	if r.load, err = k.load(ctx, b); err != nil {
		return r, fmt.Errorf("failed to write the keys: %w", err)
	}
	if err := errors.Join(b.awaitIdle(ctx), member.Kill()); err != nil {
		return r, err
	}
	began := time.Now()
	if err := member.Start(); err != nil {
		return r, err
	}
	if err := firstRead(ctx, member.Client); err != nil {
		return r, err
	}
	r.restart = time.Since(began)
	if r.gets, r.pages, err = k.read(ctx, b); err != nil {
		return r, fmt.Errorf("failed to read after the restart: %w", err)
	}
	usage, err := member.Usage()
	if err != nil {
		return r, err
	}
	r.peakBytes = usage.PeakBytes
	// The count comes last, because it would fill the caches.
	if found, err := countKeys(ctx, member.Client); err != nil || found != int64(k.count) {
		return r, errors.Join(err, fmt.Errorf("the member has %d of %d keys", found, k.count))
	}
	r.diskBytes, err = allocatedBytes(member.Dir)
	return r, err
}

func (k smallKeys) load(ctx context.Context, b *testbed) (time.Duration, error) {
	client, err := b.connectTo(ctx, b.Members[0])
	if err != nil {
		return 0, err
	}
	defer client.Close()
	var written atomic.Int64
	began := time.Now()
	const maxTxnBytes = 1 << 20
	batch := min(manyKeysBatch, maxTxnBytes/k.valueBytes)
	_, err = repeatCall(ctx, (k.count+batch-1)/batch, func(ctx context.Context) (string, error) {
		first := int(written.Add(int64(batch))) - batch
		puts := make([]clientv3.Op, min(batch, k.count-first))
		for i := range puts {
			value := sharedValues.append(nil, k.valueBytes)
			puts[i] = clientv3.OpPut(k.key(first+i), string(value))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		return opPut, err
	})
	return time.Since(began), err
}

// read uses a new client, because an older one would still be waiting to reconnect.
func (k smallKeys) read(ctx context.Context, b *testbed) (gets, pages hammer.Figures, err error) {
	client, err := b.connectTo(ctx, b.Members[0])
	if err != nil {
		return gets, pages, err
	}
	defer client.Close()
	expect := func(ctx context.Context, want int, key string, options ...clientv3.OpOption) error {
		resp, err := client.Get(ctx, key, options...)
		if err == nil && len(resp.Kvs) != want {
			return fmt.Errorf("%s: got %d keys, expected %d", key, len(resp.Kvs), want)
		}
		return err
	}
	gets, err = repeatCall(ctx, manyKeysGets, func(ctx context.Context) (string, error) {
		return opGet, expect(ctx, 1, k.key(rand.IntN(k.count)))
	})
	if err != nil {
		return gets, pages, err
	}
	pages, err = repeatCall(ctx, manyKeysPages, func(ctx context.Context) (string, error) {
		return opGet, expect(ctx, manyKeysPageKeys, k.prefix(rand.IntN(k.count)),
			clientv3.WithPrefix(), clientv3.WithLimit(manyKeysPageKeys))
	})
	return gets, pages, err
}

// repeatCall makes count calls from manyKeysCallers goroutines.
func repeatCall(ctx context.Context, count int, call hammer.ClientFunc) (hammer.Figures, error) {
	load := hammer.Load{Clients: manyKeysCallers, Requests: int64(count)}
	return runWorkers(ctx, load, func(int) hammer.ClientFunc { return call })
}

// allocatedBytes returns the disk space of a directory, as du does.
func allocatedBytes(dir string) (sum int64, err error) {
	const blockBytes = 512
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &stat)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil // The running member has removed the file.
		}
		sum += stat.Blocks * blockBytes
		return err
	})
	return sum, err
}
