package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// DefaultAnswerTimeout is the default for Watch.AnswerTimeout.
const DefaultAnswerTimeout = 5 * time.Second

// Watch describes a watch and the callbacks that receive its results. All callbacks are optional.
type Watch struct {
	// Request specifies the keys and the start revision. The client overrides the watch ID, enables
	// progress notifications and disables fragmentation, so that all events of a revision arrive
	// together.
	Request *pb.WatchCreateRequest
	// Observed, if nonzero, is a revision that the cluster has already reported to the caller,
	// usually by the read that the watch continues. The watch fails with ErrRolledBack if the
	// cluster's revision has since gone backward.
	Observed int64
	// Created is called with the response header each time a member accepts the watch. Returning an
	// error stops the watch.
	Created func(*pb.ResponseHeader) error
	// Tell is the event handler. It is called for every response that contains events. Events are
	// delivered in order and exactly once. Returning an error stops the watch.
	Tell func(*pb.WatchResponse) error
	// Progress is called for each progress notification: all events up to the revision in the
	// header have been delivered. Returning an error stops the watch.
	Progress func(*pb.WatchResponse) error
	// Passing reports catch-up progress. It is called periodically while a member scans a long
	// history without finding a matching event. revision is the position of the scan, and newest is
	// the member's revision when the watch was created. In the last call the two are equal, unless
	// an event is found first.
	Passing func(revision, newest int64)
	// AskProgress is the interval at which the client requests progress notifications. If it is
	// zero, they arrive only at the server's own interval of several minutes.
	AskProgress time.Duration
	// Lost is called when the connection to the member serving the watch is lost. The watch resumes
	// on another member at revision next.
	Lost func(err error, next int64)
	// AnswerTimeout limits how long a member may take to create the watch. Zero means
	// DefaultAnswerTimeout.
	AnswerTimeout time.Duration
}

// CompactedError is returned when a watch requires a revision that has been compacted.
type CompactedError struct {
	// Revision is the oldest revision at which a watch can start.
	Revision int64
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("revisions before %d have been compacted", e.Revision)
}

// streamWatchID is the watch ID of a progress notification that applies to a whole stream.
const streamWatchID = -1

// errNoResponse indicates that a member did not respond to a watch request within AnswerTimeout.
var errNoResponse = errors.New("timed out")

// staleTokenError indicates that a member rejected a watch because its auth token is no longer
// valid.
type staleTokenError struct{ error }

func (e staleTokenError) Unwrap() error { return e.error }

// finalError wraps an error that retrying on another member would not resolve.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// Watch watches keys until ctx is done, a callback returns an error, or a member rejects the watch,
// and returns the corresponding error. To establish the watch, it tries each member once. After
// that it reconnects indefinitely, resuming on the next member where it left off. The watch
// requires a leader, so it moves away from a partitioned member.
//
// After a reconnect, Watch returns [ErrRolledBack] if the cluster has a different ID, a lower
// revision, or a different change at the revision of the last event.
func (c *Client) Watch(ctx context.Context, w Watch) error {
	if w.Request == nil {
		return errors.New("Watch.Request is required")
	}
	f := &watcher{Watch: w, request: proto.Clone(w.Request).(*pb.WatchCreateRequest)}
	f.request.WatchId, f.request.Fragment, f.request.ProgressNotify = 0, false, true
	f.history.revision = w.Observed
	if f.AnswerTimeout == 0 {
		f.AnswerTimeout = DefaultAnswerTimeout
	}
	var causes []Cause
	renewed := false // whether the token was renewed since the watch was last created
	backoff := wait.Backoff{Min: reconnectDelay, Max: reconnectDelayMax, Jitter: true}
	lastResort := false // set when only members that have not joined remain to be tried
	for index := int(c.preferred.Load()); ; index++ {
		m := c.members[index%len(c.members)]
		attempt := ctx
		if lastResort && !f.established {
			attempt = asLastResort(ctx)
		}
		created, err := f.watchMember(attempt, m.conn)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.As(err, new(staleTokenError)) && c.hasUser && !renewed {
			renewed = true
			index-- // retry the same member with a new token
			continue
		}
		// A corrupt member rejects all watches, but the remaining members may still serve this one.
		if final := (finalError{}); errors.As(err, &final) &&
			(!isEtcdError(final, rpctypes.ErrGRPCCorrupt) || len(causes)+1 >= len(c.members)) {
			return final.error
		}
		if c.closed.Load() {
			return ErrClosed
		}
		if created {
			causes, renewed = nil, false
			backoff.Reset()
			if f.Lost != nil {
				f.Lost(requestError(m.endpoint, err, read), f.request.StartRevision)
			}
		} else if causes = append(causes, m.cause(err)); len(causes) < len(c.members) {
			continue
		} else if !f.established {
			unjoined := func(c Cause) bool { return isNotJoined(c.Err) }
			if lastResort || !slices.ContainsFunc(causes, unjoined) {
				return &UnreachableError{Causes: causes}
			}
			lastResort = true
		}
		if !backoff.Wait(ctx) {
			return ctx.Err()
		}
		causes = nil
	}
}

// watcher holds the state of a watch across reconnects.
type watcher struct {
	Watch
	// request.StartRevision is the next revision to deliver.
	request *pb.WatchCreateRequest
	// established is set once any member has created the watch.
	established bool
	// newest is the member's revision when the watch was last created. catchingUp is set if Passing
	// was called with an earlier revision and no event has been delivered since.
	newest     int64
	catchingUp bool
	history    watchHistory
}

// watchMember runs the watch on one member until it fails. created reports whether the member had
// created the watch.
func (f *watcher) watchMember(ctx context.Context, conn *grpc.ClientConn) (created bool,
	err error) {
	ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(f.AnswerTimeout, func() { cancel(errNoResponse) })
	defer timeout.Stop()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return false, classifyError(ctx, err)
	}
	// An error from Send is ignored, because Recv reports the same failure.
	_ = stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: f.request},
	})
	if f.AskProgress > 0 {
		stop := requestProgress(stream, f.AskProgress)
		defer func() { cancel(nil); stop() }()
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return created, classifyError(ctx, err)
		}
		// In etcd, a requested progress notification can overtake the create response and the
		// events that wait for it. Resuming from its revision would skip those events.
		if !created && resp.WatchId == streamWatchID && !resp.Created && !resp.Canceled {
			continue
		}
		timeout.Stop()
		if resp.Created && !resp.Canceled {
			if err := f.verify(ctx, conn, resp.Header); err != nil {
				return created, err
			}
		}
		if err := f.handleResponse(resp); err != nil {
			return created, finalError{err}
		}
		created, f.established = true, true
	}
}

// verify checks that the member at conn continues the history observed so far.
func (f *watcher) verify(
	ctx context.Context, conn *grpc.ClientConn, created *pb.ResponseHeader,
) error {
	read, cancel := context.WithTimeout(ctx, f.AnswerTimeout)
	defer cancel()
	err := f.history.verify(read, pb.NewKVClient(conn), f.request.Key, created)
	switch {
	case errors.Is(err, ErrRolledBack):
		return finalError{err}
	case err == nil, status.Code(err) == codes.Unimplemented: // watch-only server
		return nil
	}
	return classifyError(ctx, err)
}

// requestProgress sends a progress request on stream periodically until stop is called. No other
// goroutine may send on the stream.
func requestProgress(stream pb.Watch_WatchClient, every time.Duration) (stop func()) {
	ask := &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	}
	ended := make(chan struct{})
	var asking sync.WaitGroup
	asking.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for stream.Send(ask) == nil { // Recv reports any failure
			select {
			case <-ticker.C:
			case <-ended:
				return
			}
		}
	})
	return func() { close(ended); asking.Wait() }
}

// handleResponse dispatches a response to the callbacks and advances the resume revision.
func (f *watcher) handleResponse(resp *pb.WatchResponse) error {
	f.history.recordHeader(resp.GetHeader())
	switch {
	case resp.CompactRevision != 0 && resp.CancelReason == "":
		return &CompactedError{Revision: resp.CompactRevision}
	case resp.Canceled && resp.CancelReason == "":
		return errors.New("the server canceled the watch")
	case staleWatch(resp):
		return staleTokenError{cancelError(resp.CancelReason)}
	case resp.Canceled:
		return cancelError(resp.CancelReason)
	case resp.Created:
		f.newest = resp.GetHeader().GetRevision()
		if f.request.StartRevision == 0 {
			f.request.StartRevision = resp.GetHeader().GetRevision() + 1
		}
		if f.Created != nil {
			return f.Created(resp.GetHeader())
		}
		return nil
	case len(resp.Events) == 0: // progress notification
		f.request.StartRevision = max(f.request.StartRevision, resp.GetHeader().GetRevision()+1)
		f.reportCatchUp(resp.GetHeader().GetRevision())
		if f.Progress != nil {
			return f.Progress(resp)
		}
		return nil
	}
	f.catchingUp = false
	if len(f.request.Filters) == 0 { // a filter can hide the final change of the key
		f.history.recordEvent(resp.Events[len(resp.Events)-1])
	}
	if f.Tell != nil {
		if err := f.Tell(resp); err != nil {
			return err
		}
	}
	f.request.StartRevision = resp.Events[len(resp.Events)-1].Kv.ModRevision + 1
	return nil
}

// reportCatchUp calls Passing while the member is scanning history.
func (f *watcher) reportCatchUp(revision int64) {
	if f.Passing == nil || revision >= f.newest && !f.catchingUp {
		return
	}
	f.catchingUp = revision < f.newest
	f.Passing(min(revision, f.newest), f.newest)
}

// classifyError wraps err in finalError if other members would return it too.
func classifyError(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errNoResponse) {
		return status.Error(codes.DeadlineExceeded, errNoResponse.Error())
	}
	switch status.Code(err) {
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated,
		codes.FailedPrecondition, codes.Unimplemented, codes.DataLoss:
		return finalError{&statusError{status.Convert(err)}}
	}
	return err
}

// cancelError converts a watch's cancel reason to an error, removing the "rpc error: ..." prefix
// that etcd's errors carry.
func cancelError(reason string) error {
	if _, text, found := strings.Cut(reason, " desc = "); found {
		reason = text
	}
	return &statusError{status.New(codes.Unknown, reason)}
}
