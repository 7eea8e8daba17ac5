package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/kv/watch"
)

var progressRequest = &pb.WatchRequest{
	RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
}

// earlyProgressScript runs a fixed sequence of writes, and returns the responses with their times.
// Only watcher 1 sets progress_notify.
func earlyProgressScript(t *testing.T, opts watch.Options, requireLeader bool) (got []string) {
	m := &fakeMember{}
	m.hubOnce.Do(func() { m.hub = watch.NewHub(noHistory{}, opts) })
	conn, _, _ := open(t, allOf(m))
	ctx := t.Context()
	if requireLeader {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
			rpctypes.MetadataHasLeader)
	}
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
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
	send(create(&pb.WatchCreateRequest{WatchId: 1, Key: []byte("a"), ProgressNotify: true}))
	send(create(&pb.WatchCreateRequest{WatchId: 2, Key: []byte("b")}))
	writeAt(0, 2, "other") // before the request
	send(progressRequest)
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
	for _, c := range []struct {
		name               string
		off, requireLeader bool
		want               []string
	}{
		{"turned off", true, true, []string{requested, event}},
		{"etcd's cache package", false, false, []string{requested, event}},
		{"Kubernetes", false, true, []string{
			requested, "10ms: watcher 1, revision 3, 0 events",
			"15ms: watcher 1, revision 5, 0 events", event,
			"100ms: watcher 1, revision 7, 0 events",
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := earlyProgressScript(t, watch.Options{NoEarlyProgress: c.off}, c.requireLeader)
			if !slices.Equal(got, c.want) {
				t.Errorf("%s:\ngot  %q\nwant %q", c.name, got, c.want)
			}
		})
	}
}

// atRevision2 is a member whose reads find no key at revision 2.
type atRevision2 struct{ *fakeMember }

func (atRevision2) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 2}}, nil
}

func TestReadOfTheRevisionNotifies(t *testing.T) {
	key := []byte("/pods")
	for name, c := range map[string]struct {
		read *pb.RangeRequest
		want int64
	}{
		"Kubernetes":           {&pb.RangeRequest{Key: key, Limit: 1}, 2},
		"etcd's cache package": {&pb.RangeRequest{Key: []byte("/pods/"), CountOnly: true}, 1},
		"serializable":         {&pb.RangeRequest{Key: key, Serializable: true}, 1},
		"old revision":         {&pb.RangeRequest{Key: key, Revision: 1}, 1},
		"list":                 {&pb.RangeRequest{Key: key, RangeEnd: []byte("/pods0")}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := atRevision2{&fakeMember{}}
			conn, _, _ := open(t, allOf(m))
			stream, err := pb.NewWatchClient(conn).Watch(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var notified atomic.Int64
			go func() {
				for r, err := stream.Recv(); err == nil; r, err = stream.Recv() {
					notified.Store(r.Header.Revision)
				}
			}()
			err = errors.Join(stream.Send(create(&pb.WatchCreateRequest{
				Key: []byte("/pods/"), RangeEnd: []byte("/pods0"), ProgressNotify: true,
			})), stream.Send(progressRequest))
			synctest.Wait()
			m.write(2, "other")
			_, readErr := pb.NewKVClient(conn).Range(t.Context(), c.read)
			if err := errors.Join(err, readErr); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := notified.Load(); got != c.want {
				t.Errorf("%s: the watch has reached revision %d, want %d", name, got, c.want)
			}
		})
	}
}
