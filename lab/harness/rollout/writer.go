package rollout

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// retryDelay is the pause after a failed write, and writeDelay is the pause after a successful
	// one.
	retryDelay = 50 * time.Millisecond
	writeDelay = 10 * time.Millisecond
)

// writer writes keys sequentially, retrying each until it is acknowledged.
type writer struct {
	t       *testing.T
	client  *client.Client
	timeout time.Duration // retry timeout for one key
	next    int
	longest time.Duration
	counts  chan int
	stop    context.CancelFunc
	done    chan struct{}
}

func (w *writer) write() {
	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
	tick := time.Tick(retryDelay)
	var errs []string
	began, key := time.Now(), fmt.Appendf(nil, "k%08d", w.next)
	w.next++
	for {
		_, err := w.client.Put(ctx, &pb.PutRequest{Key: key, Value: []byte("v")})
		if err == nil {
			w.longest = max(w.longest, time.Since(began))
			return
		}
		errs = append(errs, err.Error())
		if !wait.On(ctx, tick) {
			w.t.Errorf("%s failed for %v: %s", key, w.timeout, strings.Join(errs, "\n"))
			return
		}
	}
}

// start writes in the background until finish is called.
func (w *writer) start() {
	ctx, stop := context.WithCancel(context.Background())
	w.stop, w.done, w.counts, w.longest = stop, make(chan struct{}), make(chan int), 0
	go func() {
		defer close(w.done)
		for {
			select {
			case <-ctx.Done():
				return
			case w.counts <- w.next:
			case <-time.After(writeDelay):
				w.write()
			}
		}
	}()
}

// count returns the number of keys written.
func (w *writer) count() int { return <-w.counts }

// finish stops the writer and checks that every key exists.
func (w *writer) finish() {
	w.stop()
	<-w.done
	ctx, cancel := context.WithTimeout(context.Background(), retryTimeout)
	defer cancel()
	resp, err := w.client.Range(ctx, &pb.RangeRequest{
		Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true,
	})
	if err != nil || resp.Count != int64(w.next) {
		w.t.Errorf("%d keys were written, the cluster has %d: %v", w.next, resp.GetCount(), err)
	}
	w.t.Logf("%d writes; the slowest took %v", w.next, w.longest.Round(time.Millisecond))
}
