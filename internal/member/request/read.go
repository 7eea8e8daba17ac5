package request

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
)

// pendingRead is a range or a read-only transaction in flight.
type pendingRead struct {
	pipeline *Pipeline
	who      auth.Caller
	req      proto.Message
	ticket   *admission.Ticket
	reading  *replica.Reading // nil for a serializable read, and after the quorum wait
	began    time.Time
	// resp and err are the result, valid if ended is set.
	resp  proto.Message
	err   error
	ended bool

	serializable bool
	// interrupted is set if engine.ErrReplaced ended the quorum wait, which Resume must repeat.
	interrupted bool
	// sent describes the pairs that were sent without being put in resp, or is nil.
	sent *streamed
}

// start implements operation. Unless the read is serializable, it requests a read index.
func (r *pendingRead) start() {
	p := r.pipeline
	r.err = command.Check(r.req)
	if r.err == nil {
		r.err = p.local.CheckReadable(r.serializable)
	}
	if r.err == nil && !r.serializable {
		r.began = time.Now()
		r.reading, r.err = p.local.BeginRead()
		if r.err != nil {
			r.err = r.endWait(r.err)
		}
	}
	r.ended = r.err != nil
}

// Done implements Pending.
func (r *pendingRead) Done() <-chan struct{} {
	if r.reading == nil {
		return closed
	}
	return r.reading.Done()
}

// Finish implements Pending. It serves single-key reads whose value is in memory, and leaves the
// rest to Resume.
func (r *pendingRead) Finish(cause error) (proto.Message, Progress, error) {
	p := r.pipeline
	if r.reading != nil {
		err := endReading(r.reading, cause)
		r.reading = nil
		if err = r.endWait(err); err != nil {
			return nil, Finished, err
		}
	}
	if r.ended {
		return r.resp, Finished, r.err
	}
	if cause != nil {
		return nil, Finished, cause
	}
	get, ok := r.req.(*pb.RangeRequest)
	// Unlike this path, Resume can wait for the memory of the response.
	if !ok || r.interrupted || p.cfg.Admission.Budgets.Responses.NearlyFull() {
		return nil, NeedsResume, nil
	}
	allowed, err := p.auth.AllowNow(r.who, p.auth.MayExecute(get))
	if errors.Is(err, access.ErrWouldBlock) {
		return nil, NeedsResume, nil // the credentials take time to check
	}
	if err != nil {
		return nil, Finished, err
	}
	resp := p.cfg.Store.RangeInMemory(get)
	if resp == nil {
		return nil, NeedsResume, nil
	}
	if err := allowed.Validate(); err != nil {
		return nil, Finished, err
	}
	p.local.FillHeader(resp.Header)
	return resp, Finished, nil
}

// endWait records the result of the quorum wait, and returns it if it is final.
func (r *pendingRead) endWait(err error) error {
	r.interrupted = err != nil && errors.Is(err, engine.ErrReplaced)
	if r.interrupted {
		return nil
	}
	r.pipeline.local.CountRead(r.began, err)
	return err
}

// endReading returns the result of the wait for a read index, or abandons the wait if cause is not
// nil.
func endReading(r *replica.Reading, cause error) error {
	if cause != nil {
		return r.Abandon(cause)
	}
	_, err := r.Result()
	return err
}

// Resume implements Pending. It may read from disk.
func (r *pendingRead) Resume(ctx context.Context) {
	r.resp, r.err = r.read(ctx)
	r.ended = true
}

func (r *pendingRead) read(ctx context.Context) (proto.Message, error) {
	p := r.pipeline
	if err := p.local.BarrierUnless(ctx, !r.interrupted); err != nil {
		return nil, err
	}
	if revision := highestRevision(r.req); r.serializable && !p.local.HasRevision(revision) {
		r.ticket.Yield()
		if err := p.local.AwaitRevision(ctx, revision); err != nil {
			return nil, err
		}
	}
	grant, err := p.auth.AllowCaller(ctx, r.who, p.auth.MayExecute(r.req))
	if err != nil {
		return nil, err
	}
	var resp interface {
		proto.Message
		withHeader
	}
	if get, ok := r.req.(*pb.RangeRequest); ok {
		resp, err = r.readRange(ctx, get, grant)
	} else {
		resp, err = p.cfg.Store.ReadTxn(ctx, r.req.(*pb.TxnRequest))
	}
	// A range that has been sent was validated before its first byte. Any change of a user or a
	// role during the transfer would now only break a complete response.
	if r.sent == nil {
		err = errors.Join(err, grant.Validate())
	}
	if err != nil {
		return nil, err
	}
	p.local.FillHeader(resp.GetHeader())
	return resp, nil
}

// highestRevision returns the highest revision that a serializable read names, or 0. A serializable
// transaction has neither compares nor nested transactions.
func highestRevision(req proto.Message) (revision int64) {
	switch req := req.(type) {
	case *pb.RangeRequest:
		revision = req.Revision
	case *pb.TxnRequest:
		for _, op := range req.Success {
			revision = max(revision, op.GetRequestRange().GetRevision())
		}
	}
	return revision
}

type rangeSenderKey struct{}

// WithRangeSender returns a context in which a large Range passes its result to send instead of
// building it in memory. The response that Range returns then has no key-value pairs.
func WithRangeSender(ctx context.Context, send store.RangeSender) context.Context {
	return context.WithValue(ctx, rangeSenderKey{}, send)
}

// readRange reads a range that was authorized with allowed.
func (r *pendingRead) readRange(
	ctx context.Context, req *pb.RangeRequest, allowed access.Access,
) (*pb.RangeResponse, error) {
	p := r.pipeline
	send, ok := ctx.Value(rangeSenderKey{}).(store.RangeSender)
	if !ok {
		return p.cfg.Store.Range(ctx, req)
	}
	return p.cfg.Store.RangeOrSend(ctx, req, func(resp *pb.RangeResponse, scan *mvcc.Scan) error {
		// The keys are fixed now. Check the permission before the first byte leaves.
		if err := allowed.Validate(); err != nil {
			return err
		}
		p.local.FillHeader(resp.Header)
		r.ticket.Yield()
		err := send(resp, scan)
		// send also reads the database, so its time counts as latency.
		r.sent = &streamed{size: traffic.OfPairs(scan.VisitedKeys, scan.VisitedBytes)}
		return err
	})
}
