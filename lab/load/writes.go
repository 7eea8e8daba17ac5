package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// Write is an acknowledged write.
type Write struct {
	Key, Value string
	Deleted    bool
	Revision   int64
	// Retried is set if an earlier attempt failed, which may still be applied after this one.
	Retried bool
	// Time is the time of the acknowledgment. The load sets it.
	Time time.Time
}

// WriteFunc sends a writer's nth request.
type WriteFunc func(ctx context.Context, writer, n int) (Write, error)

// Puts returns a WriteFunc that puts a new key with the prefix. It uses the clients in turn.
func Puts(prefix string, clients ...*clientv3.Client) WriteFunc {
	return func(ctx context.Context, writer, n int) (Write, error) {
		key := fmt.Sprintf("%s%d/%08d", prefix, writer, n)
		resp, err := clients[(writer+n)%len(clients)].Put(ctx, key, key)
		if err != nil {
			return Write{}, err
		}
		return Write{Key: key, Value: key, Revision: resp.Header.Revision}, nil
	}
}

// maxErrors is the number of failed requests that Writes.Err describes.
const maxErrors = 20

// Config describes a load.
type Config struct {
	Writers int
	// Interval is each writer's pause before a write, and Timeout limits a write. Both may be 0.
	Interval, Timeout time.Duration
	// Overlap starts a writer's nth request n+1 Intervals after the start of the load, without
	// waiting for the previous one, so that a lost request delays no other.
	Overlap bool
	// Backoff is a writer's additional pause after a failed request.
	Backoff time.Duration
	// Drain makes Stop wait for the requests in flight instead of canceling them. It requires a
	// Timeout.
	Drain bool
	// Write sends a writer's nth request. A request that has no write to record, such as a read,
	// returns the zero Write.
	Write WriteFunc
}

// Writes is a load that writes until it is stopped, and records the acknowledged writes and the
// failed requests. It is safe for concurrent use.
type Writes struct {
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	acked     []Write
	newest    int64
	succeeded []int // requests, by writer
	failed    int
	errors    []error // the first maxErrors failures
}

// Start starts the writers. They stop when ctx is done.
func Start(ctx context.Context, t testing.TB, cfg Config) *Writes {
	l := &Writes{succeeded: make([]int, cfg.Writers)}
	ctx, l.cancel = context.WithCancel(ctx)
	t.Cleanup(l.Stop)
	began := time.Now()
	for writer := range cfg.Writers {
		l.running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				pause := cfg.Interval
				if cfg.Overlap {
					pause = time.Until(began.Add(time.Duration(n+1) * cfg.Interval))
				}
				if pause > 0 && !wait.For(ctx, pause) {
					return
				}
				if cfg.Overlap {
					l.running.Go(func() { l.write(ctx, cfg, writer, n) })
				} else {
					l.write(ctx, cfg, writer, n)
				}
			}
		})
	}
	return l
}

func (l *Writes) write(running context.Context, cfg Config, writer, n int) {
	parent := running
	if cfg.Drain {
		parent = context.WithoutCancel(running)
	}
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	if cfg.Timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, cfg.Timeout)
		defer cancel()
	}
	w, err := cfg.Write(ctx, writer, n)
	if err == nil {
		l.recordSuccess(writer, w)
	} else if parent.Err() == nil { // a request that Stop has canceled has not failed
		l.recordFailure(fmt.Errorf("at %s, writer %d, request %d: %w",
			time.Now().Format(time.StampMicro), writer, n, err))
		wait.For(running, cfg.Backoff)
	}
}

func (l *Writes) recordSuccess(writer int, w Write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.succeeded[writer]++; w.Revision != 0 {
		w.Time = time.Now()
		l.acked, l.newest = append(l.acked, w), max(l.newest, w.Revision)
	}
}

func (l *Writes) recordFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed++; l.failed <= maxErrors {
		l.errors = append(l.errors, err)
	}
}

// Stop ends the load and waits for the writers.
func (l *Writes) Stop() {
	l.cancel()
	l.running.Wait()
}

// Acked returns the writes so far, in the order of their acknowledgment. The caller must not modify
// them.
func (l *Writes) Acked() []Write {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.acked)
}

// Failed returns the number of failed requests so far.
func (l *Writes) Failed() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

// Err describes the failed requests so far. It returns nil if there are none.
func (l *Writes) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == 0 {
		return nil
	}
	return fmt.Errorf("%d requests failed:\n%w", l.failed, errors.Join(l.errors...))
}

// Succeeded returns the number of successful requests of each writer.
func (l *Writes) Succeeded() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.succeeded)
}

// Newest returns the highest acknowledged revision.
func (l *Writes) Newest() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest
}

// Reach waits until a total of count writes have been acknowledged.
func (l *Writes) Reach(ctx context.Context, timeout time.Duration, count int) error {
	poll := harness.Poll{Timeout: timeout, Interval: 5 * time.Millisecond}
	return poll.Until(ctx, "acknowledged writes", func(context.Context) error {
		if n := len(l.Acked()); n < count {
			return fmt.Errorf("got %d of %d", n, count)
		}
		return nil
	})
}

// Await waits until n more writes have been acknowledged.
func (l *Writes) Await(ctx context.Context, timeout time.Duration, n int) error {
	return l.Reach(ctx, timeout, len(l.Acked())+n)
}

// AwaitEach waits until n more requests of every writer have succeeded.
func (l *Writes) AwaitEach(ctx context.Context, timeout time.Duration, n int) error {
	before, poll := l.Succeeded(), harness.Poll{Timeout: timeout, Interval: 5 * time.Millisecond}
	return poll.Until(ctx, "successful requests", func(context.Context) error {
		for writer, now := range l.Succeeded() {
			if got := now - before[writer]; got < n {
				return errors.Join(fmt.Errorf("writer %d has %d of %d", writer, got, n), l.Err())
			}
		}
		return nil
	})
}

// Verify stops the load, and runs CheckPuts on each member's keys with the prefix.
func (l *Writes) Verify(prefix string, members ...*harness.Member) error {
	l.Stop()
	for _, m := range members {
		var resp *clientv3.GetResponse
		client, poll := m.Etcd(), m.Cluster.Poll
		poll.Attempt = 0 // the response can be large
		err := poll.Until(m.Cluster.Ctx, "read "+m.Name, func(ctx context.Context) (err error) {
			resp, err = client.Get(ctx, prefix, clientv3.WithPrefix())
			return err
		})
		if err == nil {
			err = l.CheckPuts(m.Name, resp.Kvs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CheckPuts returns an error unless a member's pairs include every acknowledged write, with its
// value and revision. It is for a stopped load that puts each key once.
func (l *Writes) CheckPuts(member string, pairs []*mvccpb.KeyValue) error {
	found := make(map[string]*mvccpb.KeyValue)
	for _, kv := range pairs {
		found[string(kv.Key)] = kv
	}
	for _, w := range l.Acked() {
		kv := found[w.Key]
		if kv == nil || string(kv.Value) != w.Value || kv.ModRevision < w.Revision ||
			kv.ModRevision > w.Revision && !w.Retried {
			return fmt.Errorf("%s was acknowledged at revision %d, but %s has %v", w.Key,
				w.Revision, member, kv)
		}
	}
	return nil
}
