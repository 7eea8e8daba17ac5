package request

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/replica"
)

// ErrResponseOmitted is returned for a write that was applied, and whose response turned
// out too large to build. APIs must not report it as a rejection.
var ErrResponseOmitted = errors.New("the write was applied, but its response is too large for " +
	"this member's memory: do not retry it; read the keys in smaller ranges")

// maxSignAttempts limits how often a write is authorized and proposed again because users or roles
// changed before it was applied.
const maxSignAttempts = 8

// pendingWrite is a write in flight.
type pendingWrite struct {
	pipeline *Pipeline
	who      auth.Caller
	req      proto.Message
	sent     []byte // wire encoding of req, or nil
	// proposal is valid if err is nil. Otherwise err is the result, or ErrSlow.
	proposal engine.Proposal
	storage  replica.Proposal // see engine.Engine.Submit
	err      error
	attempts int       // number of attempts
	revoked  *[]string // see store.Result
}

// beginWrite proposes a request if that is possible without blocking.
func (p *Pipeline) beginWrite(who auth.Caller, req proto.Message) *pendingWrite {
	w := &pendingWrite{pipeline: p, who: who, req: req}
	w.start()
	return w
}

// start implements operation.
func (w *pendingWrite) start() {
	p, req := w.pipeline, w.req
	if w.err = command.Check(req); w.err != nil {
		return
	}
	if store.MayHaveLargeResponse(req) || p.local.Setup.Delays(w.who) {
		w.err = ErrSlow
		return
	}
	by, err := p.auth.SignNow(w.who, req)
	if err == nil {
		err = w.propose(by)
	}
	if err != nil && (errors.Is(err, store.ErrNoSpace) || access.MayBeStale(err)) {
		err = ErrSlow // Resume raises the alarm, or waits and tries again
	}
	w.err = err
}

// propose submits the request to Raft with a header that identifies the caller.
func (w *pendingWrite) propose(by *pb.RequestHeader) error {
	p := w.pipeline
	w.attempts++
	if p.cfg.Space.OverQuota(w.req) {
		return store.ErrNoSpace
	}
	source := w.appendSource(make([]byte, 0, attribution.MaxBytes), by)
	data, err := command.EncodeAs(w.req, w.sent, by, source)
	if err != nil {
		return err
	}
	if size := len(data) - command.AttributionBytes(source); size > p.local.MaxRequestBytes() {
		return fmt.Errorf("%w: got %d bytes, the limit is %d", ErrRequestTooLarge, size,
			p.local.MaxRequestBytes())
	}
	if len(data) >= command.MinCompressedBytes &&
		p.cfg.Store.FeatureLevel() >= command.CompressionLevel {
		data = command.Compress(data)
	}
	if w.proposal, err = p.local.Submit(data, &w.storage); err != nil {
		p.failed.Add(1)
	}
	return err
}

// Done implements Pending.
func (w *pendingWrite) Done() <-chan struct{} {
	if w.err != nil {
		return closed
	}
	return w.proposal.Done()
}

// Finish implements Pending. A write that was rejected for a stale auth revision is retried
// with the current one. Callers whose credentials do not depend on the auth revision (a simple
// token, a password or a certificate) therefore do not see that error.
func (w *pendingWrite) Finish(cause error) (proto.Message, error) {
	p := w.pipeline
	var response any
	err := w.err
	switch {
	case cause != nil && errors.Is(err, ErrSlow):
		return nil, cause
	case err != nil:
		return nil, err
	case cause != nil:
		response, err = w.proposal.GiveUp(cause)
	default:
		response, err = w.proposal.Result()
		if err != nil && errors.Is(err, engine.ErrReplaced) {
			w.err = ErrSlow // Resume proposes the request again
			return nil, w.err
		}
	}
	if err != nil {
		p.failed.Add(1)
		return nil, err
	}
	result, ok := response.(*store.Result)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: unexpected state machine result of type %T", replica.ErrBroken,
			response)
	case result.Omitted:
		return nil, ErrResponseOmitted
	case result.Err == nil:
		w.revoked = result.Revoked
	case errors.Is(result.Err, auth.ErrOldRevision) && w.attempts < maxSignAttempts && cause == nil:
		w.err = ErrSlow
		return nil, w.err
	default:
		if errors.Is(result.Err, store.ErrQuotaExceeded) {
			p.cfg.Space.WarnOfFullQuotas()
		}
		return nil, result.Err
	}
	if r, ok := result.Response.(withHeader); ok && r.GetHeader() != nil {
		p.local.FillHeader(r.GetHeader())
	}
	return result.Response, nil
}

// Resume implements Pending.
func (w *pendingWrite) Resume(ctx context.Context) {
	if w.err = w.pipeline.local.Setup.Await(ctx, w.who); w.err != nil {
		return
	}
	by, err := w.pipeline.auth.Sign(ctx, w.who, w.req)
	if err == nil && store.MayHaveLargeResponse(w.req) {
		err = w.pipeline.cfg.Store.ReserveResponse(ctx, w.req)
	}
	if err == nil {
		err = w.propose(by)
	}
	for errors.Is(err, store.ErrNoSpace) {
		if err = w.pipeline.cfg.Space.MakeRoom(ctx, w.req); err != nil {
			break
		}
		err = w.propose(by)
	}
	if errors.Is(err, store.ErrNoSpace) {
		w.pipeline.cfg.Space.RaiseNoSpace(ctx)
	}
	w.err = err
}

// withHeader is a response that has a header.
type withHeader interface{ GetHeader() *pb.ResponseHeader }

// appendSource appends the attribution of the write to b. It appends nothing if the write cannot
// change keys, or if the feature level does not allow attribution yet.
func (w *pendingWrite) appendSource(b []byte, by *pb.RequestHeader) []byte {
	cause, changesKeys := command.OperationOf(w.req).Cause()
	if !changesKeys || w.pipeline.cfg.Store.FeatureLevel() < command.AttributionLevel {
		return b
	}
	source := attribution.Source{Time: time.Now(), Cause: cause}
	if !w.who.IsInternal() { // the server signs its own requests as root, but no user sent them
		source.User, source.Client = by.GetUsername(), w.who.Client
	}
	return attribution.Append(b, &source)
}
