package autopilot

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	writers       = 4
	writeInterval = 20 * time.Millisecond
)

// load writes a new key with every put, and records the puts that were acknowledged.
type load struct {
	c    *cluster
	stop func()

	mu           sync.Mutex
	acknowledged map[string]int64 // revision by key
}

func valueOf(key string) string { return fmt.Sprintf("%0100s", key) }

func startLoad(c *cluster) *load {
	l := &load{c: c, acknowledged: make(map[string]int64)}
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	l.stop = func() { cancel(); running.Wait() }
	for writer := range writers {
		conn := c.client()
		running.Go(func() {
			tick := time.NewTicker(writeInterval)
			defer tick.Stop()
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("load/%d/%08d", writer, n)
				within, cancel := context.WithTimeout(ctx, 2*time.Second)
				resp, err := conn.Put(within,
					&pb.PutRequest{Key: []byte(key), Value: []byte(valueOf(key))})
				if cancel(); err == nil {
					l.mu.Lock()
					l.acknowledged[key] = resp.Header.Revision
					l.mu.Unlock()
				}
				<-tick.C
			}
		})
	}
	c.t.Cleanup(l.stop)
	return l
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acknowledged)
}

// awaitProgress waits for more acknowledged puts.
func (l *load) awaitProgress() {
	l.c.t.Helper()
	want := l.count() + 5*writers
	eventually(l.c.t, func() error {
		if l.count() < want {
			return fmt.Errorf("%d puts were acknowledged, want %d", l.count(), want)
		}
		return nil
	})
}

// verify stops the load and checks that every member has every acknowledged put.
func (l *load) verify() {
	t := l.c.t
	l.stop()
	for _, m := range l.c.members {
		conn, found := l.c.client(m), 0
		req := &pb.RangeRequest{Key: []byte("load/"), RangeEnd: []byte("load0"), Limit: 10000}
		for more := true; more; {
			resp, err := conn.Range(t.Context(), req)
			must(t, err)
			for _, kv := range resp.Kvs {
				key := string(kv.Key)
				if l.acknowledged[key] == kv.ModRevision && string(kv.Value) == valueOf(key) {
					found++
				}
				req.Key = []byte(key + "\x00")
			}
			more = resp.More
		}
		if found != len(l.acknowledged) {
			t.Errorf("member %s has %d of %d acknowledged puts", m.name, found, len(l.acknowledged))
		}
	}
	t.Logf("%d acknowledged puts checked on each member", len(l.acknowledged))
}
