package etcd

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/watch"
)

// earlyProgressScript runs a fixed sequence of writes, and returns the responses with their times.
// Watcher 1 has the options of Kubernetes' cache, and watcher 3 those of etcd's cache package.
func earlyProgressScript(t *testing.T, opts watch.Options) (got []string) {
	m := &fakeMember{}
	m.hubOnce.Do(func() { m.hub = watch.NewHub(noHistory{}, opts) })
	conn, _, _ := open(t, allOf(m))
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	began, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		for r, err := stream.Recv(); err == nil; r, err = stream.Recv() {
			if !r.Created {
				got = append(got, fmt.Sprintf("%v: watcher %d, revision %d, %d events",
					time.Since(began), r.WatchId, r.Header.Revision, len(r.Events)))
			}
		}
	}()
	send := func(r *pb.WatchRequest) {
		if err := stream.Send(r); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
	writeAt := func(millis time.Duration, revision int64, key string) {
		<-time.After(millis*time.Millisecond - time.Since(began))
		m.write(revision, key)
		synctest.Wait()
	}
	send(create(&pb.WatchCreateRequest{
		WatchId: 1, Key: []byte("a"), ProgressNotify: true, PrevKv: true,
	}))
	send(create(&pb.WatchCreateRequest{WatchId: 2, Key: []byte("b"), PrevKv: true}))
	send(create(&pb.WatchCreateRequest{WatchId: 3, Key: []byte("c"), ProgressNotify: true}))
	writeAt(0, 2, "other") // before the request
	send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	})
	writeAt(10, 3, "other")
	writeAt(11, 4, "other") // during the pause
	writeAt(12, 5, "other")
	writeAt(30, 6, "a") // the event reports the revision
	writeAt(100, 7, "other")
	writeAt(200, 8, "other") // after the period
	_ = conn.Close()
	<-done
	return got
}

func TestEarlyProgress(t *testing.T) {
	const (
		requested = "0s: watcher -1, revision 2, 0 events"
		event     = "30ms: watcher 1, revision 6, 1 events"
	)
	for off, want := range map[bool][]string{
		true: {requested, event},
		false: {
			requested, "10ms: watcher 1, revision 3, 0 events",
			"15ms: watcher 1, revision 5, 0 events", event,
			"100ms: watcher 1, revision 7, 0 events",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := earlyProgressScript(t, watch.Options{NoEarlyProgress: off})
			if !slices.Equal(got, want) {
				t.Errorf("turned off: %t\ngot  %q\nwant %q", off, got, want)
			}
		})
	}
}
