package etcd

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// noHistory is a watch source at revision 1 whose history is fully compacted.
type noHistory struct{}

func (noHistory) Revision() int64        { return 1 }
func (noHistory) CompactRevision() int64 { return 1 }
func (noHistory) Changes(mvcc.Selection, int64, int64, int) ([]mvcc.Revision, int64, error) {
	return nil, 0, watch.ErrCompacted
}
func (noHistory) Events([]mvcc.Revision, int) ([]mvcc.Event, int, error) {
	return nil, 0, watch.ErrCompacted
}
func (noHistory) Previous([]byte, int64) (*mvccpb.KeyValue, error) { return nil, nil }

func (m *fakeMember) watchHub() *watch.Hub {
	m.hubOnce.Do(func() { m.hub = watch.NewHub(noHistory{}, watch.Options{}) })
	return m.hub
}

func (m *fakeMember) NewWatch(context.Context) *watch.Stream { return m.watchHub().NewStream() }
func (m *fakeMember) WatchProgressInterval() time.Duration   { return time.Minute }
func (m *fakeMember) RevisionRead(connection any, key []byte, revision int64) {
	m.watchHub().RevisionRead(connection, key, revision)
}
func (m *fakeMember) Header(rev int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: rev}
}

func (m *fakeMember) AwaitLeaderless(ctx context.Context) error {
	select {
	case <-m.leaderless:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *fakeMember) write(revision int64, key string) {
	m.watchHub().Applied(revision,
		[]mvcc.Event{
			{
				Revision: mvcc.Revision{Main: revision},
				KV:       &mvccpb.KeyValue{Key: []byte(key), ModRevision: revision},
			},
		}, true)
}

func create(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

// TestWatchStream covers the life cycle of a stream: creation, events, rejections with etcd's
// messages, progress, cancellation and closing.
func TestWatchStream(t *testing.T) {
	m := &fakeMember{}
	conn, _, _ := open(t, allOf(m))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(r *pb.WatchRequest) *pb.WatchResponse {
		t.Helper()
		if r != nil {
			if err := stream.Send(r); err != nil {
				t.Fatal(err)
			}
		}
		resp, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	if r := ask(create(&pb.WatchCreateRequest{
		Key: []byte("k"), WatchId: 7, ProgressNotify: true,
	})); !r.Created || r.WatchId != 7 || r.Header.Revision != 1 || r.Canceled {
		t.Errorf("created: %v", r)
	}
	m.write(2, "k")
	if r := ask(nil); len(r.Events) != 1 || string(r.Events[0].Kv.Key) != "k" || r.WatchId != 7 ||
		r.Header.Revision != 2 {
		t.Errorf("event: %v", r)
	}
	for reason, r := range map[string]*pb.WatchCreateRequest{
		"mvcc: watcher range is empty": {
			Key: []byte("k"), RangeEnd: []byte("a"),
		},
		"mvcc: duplicate watch ID provided on the WatchStream": {Key: []byte("k"), WatchId: 7},
		"etcdserver: mvcc: required revision has been compacted": {
			Key: []byte("k"), StartRevision: -3,
		},
	} {
		if got := ask(create(r)); !got.Created || !got.Canceled || got.WatchId != -1 ||
			got.CancelReason != reason {
			t.Errorf("%v, want reason %q", got, reason)
		}
	}
	if r := ask(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	}); r.WatchId != -1 || r.Header.Revision != 2 || len(r.Events) != 0 {
		t.Errorf("progress: %v", r)
	}
	if r := ask(create(&pb.WatchCreateRequest{
		Key: []byte("k"), WatchId: 9, StartRevision: 1,
	})); !r.Created || r.Canceled {
		t.Errorf("created in the past: %v", r)
	}
	m.watchHub().Installed(3) // the history before the snapshot is compacted
	if r := ask(nil); !r.Canceled || r.CompactRevision != 1 {
		t.Errorf("compacted: %v", r)
	}
	cancel()
	for err == nil { // responses for watcher 7 may still be in flight
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Canceled {
		t.Errorf("end: %v", err)
	}
}

// stoppedState is a watch source whose store has been closed.
type stoppedState struct{ noHistory }

func (stoppedState) CompactRevision() int64 { return 0 }
func (stoppedState) Changes(mvcc.Selection, int64, int64, int) ([]mvcc.Revision, int64, error) {
	return nil, 0, store.ErrClosed
}

// TestWatchAtStoppedMember checks that the stream closes if the member stops while a watcher is
// catching up. The client then resumes on another member, whereas it would treat a canceled watcher
// as final.
func TestWatchAtStoppedMember(t *testing.T) {
	m := &fakeMember{}
	m.hubOnce.Do(func() { m.hub = watch.NewHub(stoppedState{}, watch.Options{}) })
	conn, _, _ := open(t, allOf(m))
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(create(&pb.WatchCreateRequest{
		Key: []byte("k"), StartRevision: 1,
	})); err != nil {
		t.Fatal(err)
	}
	if r, err := stream.Recv(); err != nil || !r.Created || r.Canceled {
		t.Fatalf("created: %v, %v", r, err)
	}
	if r, err := stream.Recv(); !sameStatus(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("%v, %v, want the end of the stream", r, err)
	}
}

// TestWatchProgressInterval checks that a progress notification is sent after the interval, and not
// earlier.
func TestWatchProgressInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeMember{}
		conn, _, _ := open(t, allOf(m))
		stream, err := pb.NewWatchClient(conn).Watch(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Send(create(&pb.WatchCreateRequest{
			Key: []byte("k"), ProgressNotify: true,
		})); err != nil {
			t.Fatal(err)
		}
		if r, err := stream.Recv(); err != nil || !r.Created {
			t.Fatal(r, err)
		}
		began := time.Now()
		r, err := stream.Recv()
		if err != nil || r.WatchId != 0 || len(r.Events) != 0 || r.Created {
			t.Fatalf("%v, %v", r, err)
		}
		if after := time.Since(began); after < time.Minute || after > 70*time.Second {
			t.Errorf("notice after %v", after)
		}
		_ = conn.Close()
	})
}

// TestStreamEndsWithoutLeader checks that losing the leader closes require-leader streams and no
// others.
func TestStreamEndsWithoutLeader(t *testing.T) {
	m := &fakeMember{leaderless: make(chan struct{})}
	conn, _, _ := open(t, allOf(m))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wants := metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)
	asking, err := pb.NewWatchClient(conn).Watch(wants)
	if err != nil {
		t.Fatal(err)
	}
	other, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []pb.Watch_WatchClient{asking, other} {
		if err := s.Send(create(&pb.WatchCreateRequest{Key: []byte("k")})); err != nil {
			t.Fatal(err)
		}
		if r, err := s.Recv(); err != nil || !r.Created {
			t.Fatal(r, err)
		}
	}
	close(m.leaderless)
	if _, err := asking.Recv(); status.Convert(err).Message() != "etcdserver: no leader" ||
		status.Code(err) != codes.Unavailable {
		t.Errorf("got %v", err)
	}
	m.write(2, "k")
	if r, err := other.Recv(); err != nil || len(r.Events) != 1 {
		t.Errorf("the other stream: %v, %v", r, err)
	}
	m.noLeader = true
	late, err := pb.NewWatchClient(conn).Watch(wants)
	if err == nil {
		_, err = late.Recv()
	}
	if status.Convert(err).Message() != "etcdserver: no leader" {
		t.Errorf("a new stream: %v", err)
	}
}

// cancelingMember opens streams with one watcher, and cancels it for a reason.
type cancelingMember struct {
	*fakeMember
	reason error
}

func (m cancelingMember) NewWatch(context.Context) *watch.Stream {
	s := m.watchHub().NewRecheckedStream(nil, func() string { return "" },
		func() watch.RangeCheck { return func(_, _ []byte) error { return m.reason } })
	s.Create(watch.Spec{Key: []byte("k")})
	m.watchHub().PermissionsChanged(nil)
	return s
}

// untilCanceled is the stream of a client that disconnects at the first cancellation.
type untilCanceled struct {
	grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]
	ctx  context.Context
	last *pb.WatchResponse
}

func (s *untilCanceled) Context() context.Context        { return s.ctx }
func (s *untilCanceled) Recv() (*pb.WatchRequest, error) { return nil, io.EOF }
func (s *untilCanceled) SendMsg(m any) error {
	if s.last = m.(*pb.WatchResponse); s.last.Canceled {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return nil
}

// TestClientsNoticeEveryCancellation checks the form in which each reason reaches a client.
func TestClientsNoticeEveryCancellation(t *testing.T) {
	for _, c := range []struct {
		reason    error
		agent     string
		code      codes.Code // Canceled if only the watcher ends
		compacted int64
	}{
		{reason: auth.ErrPermissionDenied, code: codes.Unavailable},
		{reason: auth.ErrInvalidToken, code: codes.Unavailable},
		{reason: auth.ErrOldRevision, code: codes.Unavailable},
		{reason: auth.ErrUserEmpty, code: codes.Unavailable},
		{reason: store.ErrClosed, code: codes.Unavailable},
		{reason: store.ErrDamaged, code: codes.Unavailable},
		{reason: store.ErrCorrupt, agent: "grpc-node-js/1.14.0", code: codes.DataLoss},
		{reason: errors.New("unexpected"), code: codes.Unknown},
		{reason: watch.ErrRevisionTooLarge, code: codes.Canceled, compacted: 2},
		{reason: auth.ErrPermissionDenied, agent: "grpc-node-js/1.14.0", code: codes.Canceled},
		{reason: store.ErrDamaged, agent: "grpc-node-js/1.14.0", code: codes.Unavailable},
	} {
		m := &fakeMember{}
		s := &watchServer{member: allOf(m)}
		s.member.Watches = cancelingMember{m, c.reason}
		stream := &untilCanceled{
			ctx: metadata.NewIncomingContext(t.Context(), metadata.Pairs("user-agent", c.agent)),
		}
		if err := s.Watch(stream); status.Code(err) != c.code ||
			stream.last.CompactRevision != c.compacted {
			t.Errorf("%v, agent %q: got %v and then %v, want compact revision %d and %v",
				c.reason, c.agent, stream.last, err, c.compacted, c.code)
		}
	}
}

func TestJSONWatchIsCanceledBeforeItsStreamEnds(t *testing.T) {
	m := &fakeMember{}
	s := &watchServer{member: allOf(m)}
	s.member.Watches = cancelingMember{m, auth.ErrPermissionDenied}
	for key, canceled := range map[string]bool{jsonKey: true, "other": false} {
		stream := &untilCanceled{
			ctx: metadata.NewIncomingContext(t.Context(), metadata.Pairs(key, "1")),
		}
		err := s.Watch(stream)
		if status.Code(err) != codes.Unavailable || stream.last.Canceled != canceled {
			t.Errorf("with %s: got %v and then %v", key, stream.last, err)
		}
	}
}

// TestEventMessage compares the handwritten encoder with the protobuf library.
func TestEventMessage(t *testing.T) {
	m := &fakeMember{}
	s := &watchServer{member: allOf(m)}
	stream := m.NewWatch(t.Context())
	defer stream.Close()
	for id := range int64(3) {
		stream.Create(watch.Spec{ID: id * 1000, Key: []byte("k"), End: []byte("l")})
	}
	for stream.Next() != nil {
	}
	m.watchHub().Applied(3, []mvcc.Event{
		{
			Revision: mvcc.Revision{Main: 3},
			KV: &mvccpb.KeyValue{
				Key: []byte("k1"), Value: make([]byte, 300), CreateRevision: 3, ModRevision: 3,
				Version: 1,
			},
		},
		{
			Revision: mvcc.Revision{Main: 3, Sub: 1}, Deleted: true,
			KV: &mvccpb.KeyValue{Key: []byte("k1"), ModRevision: 3},
		},
	}, true)
	var reused eventMessage
	seen := 0
	for r := stream.Next(); r != nil; r = stream.Next() {
		seen++
		message, ok := s.message(r, &reused).(*eventMessage)
		if !ok {
			t.Fatalf("%+v is not encoded as an events-only response", r)
		}
		var got pb.WatchResponse
		if err := proto.Unmarshal(message.AppendTo(nil), &got); err != nil {
			t.Fatal(err)
		}
		want, err := proto.Marshal(s.full(r))
		if err != nil {
			t.Fatal(err)
		}
		if again, err := proto.Marshal(&got); err != nil || string(again) != string(want) ||
			len(got.Events) != 2 || got.Header.Revision != 3 || got.WatchId != r.WatchID {
			t.Errorf("watcher %d received %v, %v", r.WatchID, &got, err)
		}
	}
	if seen != 3 {
		t.Errorf("%d watchers received events", seen)
	}
}
