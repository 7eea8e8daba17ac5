package etcd

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/access"
)

// watchServer implements the etcdserverpb.Watch service.
type watchServer struct {
	pb.UnimplementedWatchServer
	member *Member
}

// Watch sends the responses of a watch stream. A second goroutine receives the requests and exits
// when Watch returns.
func (s *watchServer) Watch(
	stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse],
) error {
	w := s.member.Watches.NewWatch(stream.Context())
	defer w.Close()
	ctx := stream.Context()
	w.OnlyEncodes = len(metadata.ValueFromIncomingContext(ctx, jsonKey)) == 0
	w.Connection = connectionOf(ctx)
	failed := make(chan error, 1)
	early := newEarlyProgress(ctx)
	go s.runReceive(stream, w, early, failed)
	interval := s.member.Watches.WatchProgressInterval()
	// Add jitter so that streams opened together do not send progress notifications together.
	notices := time.NewTicker(interval + rand.N(interval/10+1))
	defer notices.Stop()
	for {
		var events eventMessage // reused for this batch of responses
		for r := w.Next(); r != nil; r = w.Next() {
			if r.Reason != nil {
				if err := endsStream(ctx, r); err != nil {
					if announcesEnd(ctx, r) {
						_ = stream.SendMsg(s.message(r, &events)) // the stream ends either way
					}
					return err
				}
			}
			if err := stream.SendMsg(s.message(r, &events)); err != nil {
				return err
			}
			select { // busy watchers must not delay the progress notifications of idle ones
			case <-notices.C:
				w.NotifyProgress()
			default:
			}
		}
		early.notify(w)
		select {
		case <-early.requested:
			early.until = time.Now().Add(earlyProgressPeriod)
		case <-early.pause:
			early.pause = nil
		case <-w.Wake():
		case <-notices.C:
			w.NotifyProgress()
		case err := <-failed:
			return canceled(err)
		case <-ctx.Done():
			return canceled(ctx.Err())
		}
	}
}

// errAuthEnabled closes a watch stream that was opened before authentication was enabled. Its code,
// Unavailable, makes a client that has a password authenticate and resume its watches.
var errAuthEnabled = status.Error(codes.Unavailable,
	"etcdserver: authentication was enabled; authenticate and watch again")

// endsStream returns the error that ends the whole stream, or nil if r is to be sent instead.
//
// etcd cancels an established watcher only for a compaction, and clients rely on that. After any
// other cancellation, clientv3 closes the channel without an error, and python-etcd3 waits forever.
// All clients notice the end of a stream. After Unavailable, clientv3 and jetcd create their
// watchers again, so the permitted ones resume and the others are rejected with the reason.
func endsStream(ctx context.Context, r *watch.Response) error {
	switch err := r.Reason; {
	case errors.Is(err, store.ErrClosed), errors.Is(err, store.ErrDamaged),
		errors.Is(err, store.ErrCorrupt):
		return Status(err)
	case r.Created, errors.Is(err, watch.ErrRevisionTooLarge):
		return nil
	case errors.Is(err, auth.ErrUserEmpty):
		return errAuthEnabled
	case isNodeClient(ctx):
		return nil
	case access.MayBeStale(err):
		return status.Error(codes.Unavailable,
			status.Convert(Status(err)).Message()+"; authenticate and watch again")
	default:
		return Status(err)
	}
}

// announcesEnd reports whether the cancellation r is sent before the error that ends the stream.
// Scripts that read the JSON gateway look for "canceled", as releases up to 0.4.0 sent only that.
func announcesEnd(ctx context.Context, r *watch.Response) bool {
	revoked := access.MayBeStale(r.Reason) && !errors.Is(r.Reason, auth.ErrUserEmpty)
	return revoked && len(metadata.ValueFromIncomingContext(ctx, jsonKey)) > 0
}

// isNodeClient detects the etcd3 package for Node.js, which needs the opposite treatment. It
// reports every cancellation, but stops resuming a stream's watchers at the first rejected one.
func isNodeClient(ctx context.Context) bool {
	agent := metadata.ValueFromIncomingContext(ctx, "user-agent")
	return len(agent) > 0 && strings.Contains(agent[0], "grpc-node-js/")
}

// canceled converts a cancellation by the client to etcd's error.
func canceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

// message converts r to the gRPC message to send, which may be the reused m.
func (s *watchServer) message(r *watch.Response, m *eventMessage) any {
	if !r.Plain() {
		return s.full(r)
	}
	if m.revision != r.Revision {
		h := s.member.Local.Header(r.Revision)
		b := protowire.AppendTag(nil, headerField, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(proto.Size(h)))
		b, err := proto.MarshalOptions{}.MarshalAppend(b, h)
		if err != nil {
			return s.full(r)
		}
		m.revision, m.header = r.Revision, b
	}
	m.response = r
	return m
}

func (s *watchServer) full(r *watch.Response) *pb.WatchResponse {
	m := r.Message()
	m.Header = s.member.Local.Header(r.Revision)
	if r.Reason != nil {
		m.CancelReason = cancelReason(r.Reason)
	}
	if errors.Is(r.Reason, watch.ErrRevisionTooLarge) {
		// Resuming would fail again. Clients handle a compaction by reading the keys again.
		m.CompactRevision = r.Revision + 1
	}
	return m
}

// Field numbers of etcdserverpb.WatchResponse for the handwritten encoder.
const (
	headerField  = 1
	watchIDField = 2
)

// eventMessage is an etcdserverpb.WatchResponse that contains only events. One write can produce
// thousands of them, so they are assembled from parts that are encoded once and shared.
type eventMessage struct {
	response *watch.Response
	// header is the encoded header field of the responses at revision.
	header   []byte
	revision int64
}

// EventCount returns the number of events in the response.
func (m *eventMessage) EventCount() int { return m.response.EventCount() }

// EventBytes returns the approximate size of the events.
func (m *eventMessage) EventBytes() int { return m.response.EventBytes() }

// AppendTo implements grpcserver.Appender.
func (m *eventMessage) AppendTo(b []byte) []byte {
	b = append(b, m.header...)
	if m.response.WatchID != 0 {
		b = protowire.AppendTag(b, watchIDField, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(m.response.WatchID))
	}
	return m.response.AppendEvents(b)
}

// cancelReason returns etcd's message for a watcher that was rejected or canceled.
func cancelReason(err error) string {
	switch {
	case errors.Is(err, watch.ErrEmptyRange):
		return "mvcc: watcher range is empty"
	case errors.Is(err, watch.ErrDuplicateID):
		return "mvcc: duplicate watch ID provided on the WatchStream"
	case errors.Is(err, watch.ErrCompacted):
		return rpctypes.ErrCompacted.Error()
	case errors.Is(err, auth.ErrInvalidToken), errors.Is(err, auth.ErrOldRevision),
		errors.Is(err, auth.ErrUserEmpty), errors.Is(err, auth.ErrPermissionDenied):
		return Status(err).Error()
	}
	return err.Error()
}

// runReceive handles the client's requests. A client that closes its sending side continues to
// receive events.
func (s *watchServer) runReceive(
	stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse], w *watch.Stream,
	early *earlyProgress, failed chan<- error,
) {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = waitForCapacity(stream.Context(), w)
		}
		if err != nil {
			failed <- err
			return
		}
		switch {
		case req.GetCreateRequest() != nil:
			w.Create(specOf(req.GetCreateRequest()))
		case req.GetCancelRequest() != nil:
			w.Cancel(req.GetCancelRequest().WatchId)
		case req.GetProgressRequest() != nil:
			w.Progress()
			early.request()
		}
	}
}

// waitForCapacity applies backpressure to a client that does not read the responses to its
// requests.
func waitForCapacity(ctx context.Context, w *watch.Stream) error {
	for w.Full() {
		select {
		case <-w.NotFull():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func specOf(r *pb.WatchCreateRequest) watch.Spec {
	return watch.Spec{
		ID: r.WatchId, Key: r.Key, End: r.RangeEnd, Start: r.StartRevision,
		NoPut:    slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		NoDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		PrevKV:   r.PrevKv, Fragment: r.Fragment, Notify: r.ProgressNotify,
		Attribution: keyspb.RequestsAttribution(r),
	}
}
