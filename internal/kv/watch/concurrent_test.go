package watch_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// TestConcurrentClientsAndApply runs clients, each with permanent and short-lived watchers, while a
// real store is written. Every permanent watcher must receive all of its events. The test is most
// useful with the race detector.
func TestConcurrentClientsAndApply(t *testing.T) {
	const clients, entries = 6, 150
	m := newMember(t, watch.Options{RingBytes: 4000, ResponseBytes: 1000})
	var running sync.WaitGroup
	delivered := make([]map[int64][]string, clients)
	ready := make(chan struct{}, clients)
	for i := range clients {
		running.Go(func() { delivered[i] = client(m.hub.NewStream(), ready) })
	}
	for range clients {
		<-ready
	}
	var all []mvcc.Event
	from := m.Revision()
	for i := range entries {
		reqs := []*pb.InternalRaftRequest{
			putRequest(fmt.Sprintf("k/%d", i%7), fmt.Sprint(i)), putRequest("one", fmt.Sprint(i)),
		}
		if i%5 == 0 {
			reqs = append(reqs, &pb.InternalRaftRequest{
				DeleteRange: &pb.DeleteRangeRequest{Key: []byte("k/"), RangeEnd: []byte("k0")},
			})
		}
		m.apply(t, reqs...)
	}
	m.apply(t, putRequest("k/end", ""), putRequest("one", "end"))
	running.Wait()
	for next := from + 1; next <= m.Revision(); {
		changes, after, err := m.Changes(mvcc.Selection{End: "\x00"}, next, m.Revision(), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		events, _, err := m.Events(changes, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		all, next = append(all, events...), after
	}
	var keys, one []string
	for _, e := range all {
		if string(e.KV.Key) == "one" {
			one = append(one, text(e))
		} else {
			keys = append(keys, text(e))
		}
	}
	for i := range clients {
		if !slices.Equal(delivered[i][1], keys) || !slices.Equal(delivered[i][2], one) {
			t.Errorf("client %d received %d and %d events, want %d and %d", i, len(delivered[i][1]),
				len(delivered[i][2]), len(keys), len(one))
		}
	}
	if c := m.hub.Counts(); c.Streams != 0 || c.Watchers != 0 {
		t.Errorf("%d streams and %d watchers are left", c.Streams, c.Watchers)
	}
}

// client watches the prefix k/ as watcher 1 and the key one as watcher 2, until both have seen
// their end marker. Meanwhile, it creates and cancels other watchers.
func client(s *watch.Stream, ready chan<- struct{}) map[int64][]string {
	defer s.Close()
	s.Create(watch.Spec{ID: 1, Key: []byte("k/"), End: []byte("k0"), PrevKV: true})
	s.Create(watch.Spec{ID: 2, Key: []byte("one")})
	ready <- struct{}{}
	delivered, ended, extra := make(map[int64][]string), 0, int64(10)
	for ended < 2 {
		r := s.Next()
		if r == nil {
			<-s.Wake()
			continue
		}
		_ = r.Message()
		for _, e := range r.Events() {
			delivered[r.WatchID] = append(delivered[r.WatchID], text(e))
			if r.WatchID < 10 && (string(e.KV.Key) == "k/end" || string(e.KV.Value) == "end") {
				ended++
			}
		}
		if r.WatchID == 2 && ended == 0 {
			s.Create(watch.Spec{ID: extra, Key: []byte("k/1"), Start: 2})
			s.Cancel(extra - 2)
			s.Progress()
			extra++
		}
	}
	return delivered
}
