package request

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
)

// ErrResponseOmitted is returned for a write that was applied, and whose response turned
// out too large to build. APIs must not report it as a rejection.
var ErrResponseOmitted = errors.New("the write was applied, but its response is too large for " +
	"this member's memory: do not retry it; read the keys in smaller ranges")

// errClockUnchecked is returned by propose if the write must wait for local.Member.AwaitClock.
var errClockUnchecked = errors.New("the clock has not been compared with those of the peers")

// maxSignAttempts limits how often a write is authorized and proposed again because users or roles
// changed before it was applied.
const maxSignAttempts = 8

// writeState is the stage that a write has reached.
type writeState uint8

const (
	// writeBlocked means that the next attempt needs Resume, because it may wait. No earlier
	// attempt can take effect, so the write is safe to propose.
	writeBlocked writeState = iota
	// writeProposed means that Raft has the write, which may be applied at any time.
	writeProposed
	// writeRejected means that the write was not applied, and is not attempted again.
	writeRejected
)

// pendingWrite is a write in flight.
type pendingWrite struct {
	pipeline *Pipeline
	who      auth.Caller
	req      proto.Message
	sent     []byte // wire encoding of req, or nil
	// hasDeletionMark is the value of command.Extension.DeletionMark.
	hasDeletionMark bool
	// hasAwaitedClock lets the write proceed even if the clock is set again and again.
	hasAwaitedClock bool

	state    writeState
	proposal engine.Proposal  // valid in writeProposed
	storage  replica.Proposal // see engine.Engine.Submit
	err      error            // the reason for writeRejected
	attempts int              // number of attempts
	revoked  *[]string        // see store.Result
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
	if err := command.Check(req); err != nil {
		w.endAttempt(err)
		return
	}
	if store.MayHaveLargeResponse(req) || p.local.Setup.Delays(w.who) {
		w.state = writeBlocked // waits for memory, or for the setup of the cluster
		return
	}
	if w.compressedPutUnderQuota() != nil {
		w.state = writeBlocked // the object takes time to decompress
		return
	}
	by, err := p.auth.SignNow(w.who, req)
	if err == nil {
		err = w.propose(by)
	}
	switch {
	case err == nil:
		w.state = writeProposed
	case errors.Is(err, access.ErrWouldBlock):
		w.state = writeBlocked // the credentials take time to check
	case errors.Is(err, errClockUnchecked):
		w.state = writeBlocked // the member has just started, or its clock has been set
	case access.MayBeStale(err):
		w.state = writeBlocked // this member may not have applied the caller's permission yet
	case errors.Is(err, store.ErrNoSpace):
		w.state = writeBlocked // Resume frees space, or raises the alarm
	default:
		w.endAttempt(err)
	}
}

// endAttempt records the result of an attempt to propose the write.
func (w *pendingWrite) endAttempt(err error) {
	w.state, w.err = writeProposed, err
	if err != nil {
		w.state = writeRejected
	}
}

// propose submits the request to Raft with a header that identifies the caller.
func (w *pendingWrite) propose(by *pb.RequestHeader) error {
	p := w.pipeline
	w.attempts++
	if p.cfg.Space.OverQuota(w.req) {
		return store.ErrNoSpace
	}
	source, isChecked := w.appendSource(make([]byte, 0, attribution.MaxBytes), by)
	if !isChecked && !w.hasAwaitedClock {
		return errClockUnchecked
	}
	data, err := w.encode(by, source)
	if err != nil {
		return err
	}
	if w.hasDeletionMark {
		data = command.AppendDeletionMark(data)
	}
	if len(data) >= command.MinCompressedBytes &&
		p.cfg.Store.FeatureLevel() >= level.Compression {
		data = command.Compress(data)
	}
	w.proposal, err = p.local.Submit(data, &w.storage)
	if err != nil {
		p.failed.Add(1)
	}
	return err
}

// encode returns the command for the request, unless it is too large.
func (w *pendingWrite) encode(by *pb.RequestHeader, source []byte) ([]byte, error) {
	data, err := command.EncodeAs(w.req, w.sent, by, source)
	if err != nil {
		return nil, err
	}
	limit := w.pipeline.local.MaxRequestBytes()
	if size := len(data) - command.AttributionBytes(source); size > limit {
		return nil, fmt.Errorf("%w: got %d bytes, the limit is %d", ErrRequestTooLarge, size, limit)
	}
	return data, nil
}

// Done implements Pending.
func (w *pendingWrite) Done() <-chan struct{} {
	if w.state != writeProposed {
		return closed
	}
	return w.proposal.Done()
}

// Finish implements Pending.
func (w *pendingWrite) Finish(cause error) (proto.Message, Progress, error) {
	switch {
	case w.state == writeRejected:
		return nil, Finished, w.err
	case w.state == writeBlocked && cause != nil:
		return nil, Finished, cause
	case w.state == writeBlocked:
		return nil, NeedsResume, nil
	}
	result, err := w.collect(cause)
	if cause == nil && w.mayRepeat(result, err) {
		w.state = writeBlocked
		return nil, NeedsResume, nil
	}
	if err != nil {
		w.pipeline.failed.Add(1)
		return nil, Finished, err
	}
	resp, err := w.respond(result)
	return resp, Finished, err
}

// collect returns the result of the proposal. A non-nil cause abandons the proposal.
func (w *pendingWrite) collect(cause error) (*store.Result, error) {
	var response any
	var err error
	if cause != nil {
		response, err = w.proposal.GiveUp(cause)
	} else {
		response, err = w.proposal.Result()
	}
	if err != nil {
		return nil, err
	}
	result, ok := response.(*store.Result)
	if !ok {
		return nil, fmt.Errorf("%w: unexpected state machine result of type %T", replica.ErrBroken,
			response)
	}
	return result, nil
}

// mayRepeat reports whether the write is proposed again after collect has returned these values.
// That requires proof that it was not applied (invariant R22).
func (w *pendingWrite) mayRepeat(result *store.Result, err error) bool {
	if w.req == nil {
		return false // Pipeline.Submit has no request to sign again, and leaves that to its caller
	}
	if err != nil {
		// An engine that has been replaced reports this only for a write that it did not apply.
		return errors.Is(err, engine.ErrReplaced)
	}
	// Users or roles changed after the write was signed, so the store rejected it. A caller whose
	// credentials do not depend on the auth revision (a simple token, a password or a certificate)
	// must not see that error.
	return errors.Is(result.Err, auth.ErrOldRevision) && w.attempts < maxSignAttempts
}

// respond converts the store's result to the client's.
func (w *pendingWrite) respond(result *store.Result) (proto.Message, error) {
	p := w.pipeline
	if result.Omitted {
		return nil, ErrResponseOmitted
	}
	if result.Err != nil {
		if errors.Is(result.Err, store.ErrQuotaExceeded) {
			p.cfg.Space.WarnOfFullQuotas()
		}
		return nil, result.Err
	}
	w.revoked = result.Revoked
	if r, ok := result.Response.(withHeader); ok && r.GetHeader() != nil {
		p.local.FillHeader(r.GetHeader())
	}
	return result.Response, nil
}

// Resume implements Pending.
func (w *pendingWrite) Resume(ctx context.Context) {
	if w.state != writeBlocked {
		return // a second proposal could apply the write twice
	}
	w.endAttempt(w.proposeBlocking(ctx))
}

// proposeBlocking is like propose, but first waits for credentials, memory and disk space.
func (w *pendingWrite) proposeBlocking(ctx context.Context) error {
	p := w.pipeline
	if err := p.local.Setup.Await(ctx, w.who); err != nil {
		return err
	}
	by, err := p.auth.Sign(ctx, w.who, w.req)
	if err == nil && store.MayHaveLargeResponse(w.req) {
		err = p.cfg.Store.ReserveResponse(ctx, w.req)
	}
	if err == nil {
		put := w.compressedPutUnderQuota()
		w.hasDeletionMark = put != nil && kubeobject.IsDeleting(w.req, put)
		err = w.proposeWithCheckedClock(ctx, by)
	}
	for errors.Is(err, store.ErrNoSpace) {
		err = p.cfg.Space.MakeRoom(ctx, w.req)
		if err != nil {
			break
		}
		err = w.proposeWithCheckedClock(ctx, by)
	}
	if errors.Is(err, store.ErrNoSpace) {
		p.cfg.Space.RaiseNoSpace(ctx)
	}
	return err
}

// proposeWithCheckedClock is like propose, but waits for the clock if the write has a timestamp.
func (w *pendingWrite) proposeWithCheckedClock(ctx context.Context, by *pb.RequestHeader) error {
	if err := w.propose(by); !errors.Is(err, errClockUnchecked) {
		return err
	}
	if err := w.pipeline.local.AwaitClock(ctx); err != nil {
		return err
	}
	w.hasAwaitedClock = true
	return w.propose(by)
}

// compressedPutUnderQuota returns the put of a compressed Kubernetes object that a prefix quota may
// reject unless the command has a deletion mark, or nil. The usage is not considered, because other
// writes may fill the quota before this one is applied.
func (w *pendingWrite) compressedPutUnderQuota() *pb.PutRequest {
	put, s := kubeobject.CompressedPut(w.req), w.pipeline.cfg.Store
	if put == nil || s.FeatureLevel() < level.CompressedObjects {
		return nil
	}
	key := string(put.Key)
	limitsSize := func(q store.Quota) bool {
		return q.MaxBytes > 0 && strings.HasPrefix(key, q.Prefix)
	}
	if !slices.ContainsFunc(s.Quotas(), limitsSize) {
		return nil
	}
	return put
}

// withHeader is a response that has a header.
type withHeader interface{ GetHeader() *pb.ResponseHeader }

// appendSource appends the attribution of the write to b. It appends nothing if the write cannot
// change keys, or if the feature level does not allow attribution yet. isChecked is false if
// the time in it may be wrong; see local.Member.Now.
func (w *pendingWrite) appendSource(b []byte, by *pb.RequestHeader) (_ []byte, isChecked bool) {
	cause, changesKeys := command.OperationOf(w.req).Cause()
	if !changesKeys || w.pipeline.cfg.Store.FeatureLevel() < level.Attribution {
		return b, true
	}
	now, isChecked := w.pipeline.local.Now()
	source := attribution.Source{Time: now, Cause: cause}
	if !w.who.IsInternal() { // the server signs its own requests as root, but no user sent them
		source.User, source.Client = by.GetUsername(), w.who.Client
	}
	return attribution.Append(b, &source), isChecked
}
