package etcd

import (
	"cmp"
	"context"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
)

// DefaultWarnRequest is the default duration above which a request is logged as slow.
const DefaultWarnRequest = 300 * time.Millisecond

// maxLoggedBytes limits the request content in a log line.
const maxLoggedBytes = 4 << 10

// RequestLog logs slow unary requests with etcd's "request stats" message. At debug level it logs
// all unary requests. It never logs values.
type RequestLog struct {
	log  *slog.Logger
	warn time.Duration
	all  bool
	// notes, if not nil, records slow requests for the console.
	notes *diagnostics.Recorder
	// users, if not nil, resolves a caller's credentials to a user name.
	users interface{ UserOf(auth.Caller) string }
}

// NewRequestLog returns a RequestLog for requests that take longer than warn, or DefaultWarnRequest
// if warn is 0. If notes is not nil, the requests are also recorded there.
func NewRequestLog(
	log *slog.Logger, warn time.Duration, notes *diagnostics.Recorder,
) *RequestLog {
	warn = cmp.Or(warn, DefaultWarnRequest)
	return &RequestLog{
		log: log, warn: warn, all: log.Enabled(context.Background(), slog.LevelDebug), notes: notes,
	}
}

func (l *RequestLog) unary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	r := completedRequest{method: info.FullMethod, began: time.Now(), req: req}
	r.resp, r.err = handle(ctx, req)
	l.record(ctx, r, func(name string) []string {
		return metadata.ValueFromIncomingContext(ctx, name)
	})
	return r.resp, r.err
}

// completedRequest is a request together with its result.
type completedRequest struct {
	method string
	began  time.Time
	// consensusTime is the time spent in consensus before the store was queried, or 0 if unknown.
	consensusTime time.Duration
	req, resp     any
	err           error
}

// record logs and records a request if it is slow or debug logging is enabled. header looks up a
// key in the request's metadata.
func (l *RequestLog) record(ctx context.Context, r completedRequest, header func(string) []string) {
	took := time.Since(r.began)
	if !l.all && took <= l.warn {
		return
	}
	level := slog.LevelDebug
	if took > l.warn {
		level = slog.LevelWarn
		if l.notes != nil && l.notes.AllowSlow() {
			client := diagnostics.ClientOf(ctx, header)
			if l.users != nil {
				user := l.users.UserOf(callerWith(ctx, header))
				// With certificate authentication, client already starts with the user name.
				if user != "" && !strings.HasPrefix(client, user+" at ") {
					client = user + " at " + client
				}
			}
			l.notes.RecordSlow(r.forDiagnostics(took, client))
		}
	}
	l.log.Log(ctx, level, "request stats",
		requestStats(ctx, r.method, r.began, took, r.req, r.resp)...)
}

// forDiagnostics returns the summary of the request that the console shows.
func (r completedRequest) forDiagnostics(took time.Duration, client string) diagnostics.Request {
	n := diagnostics.Request{
		Method: path.Base(r.method), Client: client, Began: r.began, Took: took,
		Agreed: cmp.Or(r.consensusTime, took),
	}
	if r.err != nil {
		n.Failed = status.Convert(r.err).Message()
	}
	switch req := r.req.(type) {
	case *pb.TxnRequest:
		n.Operations = max(len(req.Success), len(req.Failure))
		n.Key, n.End = firstKeys(slices.Concat(req.Success, req.Failure))
	case *pb.PutRequest:
		n.Key = req.Key
	case *pb.RangeRequest:
		n.Key, n.End = req.Key, req.RangeEnd
		if response, _ := r.resp.(*pb.RangeResponse); response != nil {
			n.Keys = int64(len(response.Kvs))
		}
	case *pb.DeleteRangeRequest:
		n.Key, n.End = req.Key, req.RangeEnd
		if response, _ := r.resp.(*pb.DeleteRangeResponse); response != nil {
			n.Keys = response.Deleted
		}
	}
	return n
}

// firstKeys returns the key range of the first operation of a transaction.
func firstKeys(ops []*pb.RequestOp) (key, end []byte) {
	if len(ops) == 0 {
		return nil, nil
	}
	switch op := ops[0]; {
	case op.GetRequestPut() != nil:
		return op.GetRequestPut().Key, nil
	case op.GetRequestRange() != nil:
		return op.GetRequestRange().Key, op.GetRequestRange().RangeEnd
	default:
		return op.GetRequestDeleteRange().GetKey(), op.GetRequestDeleteRange().GetRangeEnd()
	}
}

// requestStats returns the fields of etcd's "request stats" log line. Counts and sizes are -1 for
// request types that are not measured.
func requestStats(
	ctx context.Context, method string, began time.Time, took time.Duration, req, resp any,
) []any {
	remote := "No remote client info."
	if p, ok := peer.FromContext(ctx); ok {
		remote = p.Addr.String()
	}
	requests, responses, content := int64(-1), int64(-1), ""
	requestBytes, responseBytes := -1, -1
	// After an error, resp is either nil or a typed nil pointer.
	switch r := req.(type) {
	case *pb.RangeRequest:
		response, _ := resp.(*pb.RangeResponse)
		requests, responses, content = 0, response.GetCount(), r.String()
	case *pb.PutRequest:
		requests, responses, content = 1, 0, pb.NewLoggablePutRequest(r).String()
	case *pb.DeleteRangeRequest:
		response, _ := resp.(*pb.DeleteRangeResponse)
		requests, responses, content = 0, response.GetDeleted(), r.String()
	case *pb.TxnRequest:
		branch := r.GetFailure()
		if response, _ := resp.(*pb.TxnResponse); response.GetSucceeded() {
			branch = r.GetSuccess()
		}
		requests, responses, content = int64(len(branch)), 0, pb.NewLoggableTxnRequest(r).String()
	}
	if requests >= 0 {
		response, _ := resp.(proto.Message)
		requestBytes, responseBytes = proto.Size(req.(proto.Message)), proto.Size(response)
	}
	return []any{
		"start time", began, "time spent", took, "remote", remote, "response type", method,
		"request count", requests, "request size", requestBytes, "response count", responses,
		"response size", responseBytes,
		"request content", content[:min(len(content), maxLoggedBytes)],
	}
}
