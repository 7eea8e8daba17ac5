package server

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/server/admission"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/replica"
)

// pendingRead is a range or a read-only transaction in flight.
type pendingRead struct {
	server  *Server
	who     auth.Caller
	req     proto.Message
	ticket  *admission.Ticket
	reading *replica.Reading // nil for a serializable read, and after the quorum wait
	began   time.Time
	// resp and err are the result, valid if ended is set.
	resp  proto.Message
	err   error
	ended bool

	serializable bool
	// interrupted is set if engine.ErrReplaced ended the quorum wait, which Resume must repeat.
	interrupted bool
	// streamed is the size of the pairs that were sent without being put in resp, or nil.
	streamed *traffic.Size
}

// start implements operation. Unless the read is serializable, it requests a read index.
func (r *pendingRead) start() {
	s := r.server
	r.err = command.Check(r.req)
	if r.err == nil {
		r.err = s.checkReadable(r.serializable)
	}
	if r.err == nil && !r.serializable {
		r.began = time.Now()
		if r.reading, r.err = s.member.BeginRead(); r.err != nil {
			r.err = r.endWait(r.err)
		}
	}
	r.ended = r.err != nil
}

// Done implements PendingRequest.
func (r *pendingRead) Done() <-chan struct{} {
	if r.reading == nil {
		return closed
	}
	return r.reading.Done()
}

// Finish implements PendingRequest. It serves single-key reads whose value is in memory, and
// returns ErrSlow for the rest.
func (r *pendingRead) Finish(cause error) (proto.Message, error) {
	s := r.server
	if r.reading != nil {
		err := endReading(r.reading, cause)
		r.reading = nil
		if err = r.endWait(err); err != nil {
			return nil, err
		}
	}
	if r.ended {
		return r.resp, r.err
	}
	if cause != nil {
		return nil, cause
	}
	get, ok := r.req.(*pb.RangeRequest)
	// Unlike this path, Resume can wait for the memory of the response.
	if !ok || r.interrupted || s.admission.Budgets.Responses.NearlyFull() {
		return nil, ErrSlow
	}
	access, err := s.authorizer.AllowNow(r.who, s.authorizer.MayExecute(get))
	if err != nil {
		return nil, err
	}
	resp := s.store.RangeInMemory(get)
	if resp == nil {
		return nil, ErrSlow
	}
	if err := access.Validate(); err != nil {
		return nil, err
	}
	s.header(resp.Header)
	return resp, nil
}

// endWait records the result of the quorum wait, and returns it if it is final.
func (r *pendingRead) endWait(err error) error {
	if r.interrupted = err != nil && errors.Is(err, engine.ErrReplaced); r.interrupted {
		return nil
	}
	r.server.countRead(r.began, err)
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

// Resume implements PendingRequest. It may read from disk.
func (r *pendingRead) Resume(ctx context.Context) {
	r.resp, r.err = r.read(ctx)
	r.ended = true
}

func (r *pendingRead) read(ctx context.Context) (proto.Message, error) {
	s := r.server
	if err := s.barrier(ctx, !r.interrupted); err != nil {
		return nil, err
	}
	access, err := s.authorizer.AllowCaller(ctx, r.who, s.authorizer.MayExecute(r.req))
	if err != nil {
		return nil, err
	}
	var resp interface {
		proto.Message
		withHeader
	}
	if get, ok := r.req.(*pb.RangeRequest); ok {
		resp, err = r.readRange(ctx, get, access)
	} else {
		resp, err = s.store.ReadTxn(ctx, r.req.(*pb.TxnRequest))
	}
	if err := errors.Join(err, access.Validate()); err != nil {
		return nil, err
	}
	s.header(resp.GetHeader())
	return resp, nil
}
