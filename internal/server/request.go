package server

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/replica"
)

// Every request takes the same path: Begin starts it and Wait collects the response. A caller with
// one goroutine per request uses the blocking methods (Put, Range, ...), which do both. A caller
// that multiplexes requests, such as package grpcserver, begins many and then waits for all.

// PendingRequest is a request in flight. It is not safe for concurrent use.
type PendingRequest interface {
	// Done is closed when Finish can be called without blocking. Requests in the same batch share a
	// channel.
	Done() <-chan struct{}
	// Finish returns the response after Done is closed, or ErrSlow if Resume must be called first.
	// A non-nil cause abandons the request.
	Finish(cause error) (proto.Message, error)
	// Resume performs the blocking part of the request, limited by ctx. Done and Finish then apply
	// to the remaining work.
	Resume(ctx context.Context)
}

// ErrSlow indicates that a request needs the slow path: a disk read, a call to another member or a
// credential check. Wait handles it.
var ErrSlow = access.ErrSlow

// Begin starts a request on behalf of who, without blocking. If sent is not nil, it is the wire
// encoding of the request and is decoded into req. Begin returns nil if decoding fails or the
// request type is not supported.
func (s *Server) Begin(who auth.Caller, req proto.Message, sent []byte) PendingRequest {
	if sent != nil && command.Decode(sent, req) != nil {
		return nil
	}
	switch req := req.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.CompactionRequest, *pb.LeaseRevokeRequest:
		return s.trackWrite(who, req, sent)
	case *pb.TxnRequest:
		s.counts.txns.Add(1)
		if err := checkOps(req, s.cfg.MaxTxnOps); err != nil {
			return rejectedRequest{err}
		}
		if command.IsReadOnly(req) {
			return s.trackRead(who, req, allSerializable(req))
		}
		return s.trackWrite(who, req, sent)
	case *pb.RangeRequest:
		return s.trackRead(who, req, req.Serializable)
	case *pb.LeaseGrantRequest:
		return s.trackWrite(who, s.grant(req), nil)
	case *pb.LeaseKeepAliveRequest:
		return s.trackKeepAlive(who, req)
	}
	return nil
}

// Wait blocks until b has a response or ctx is done.
func (s *Server) Wait(ctx context.Context, b PendingRequest) (proto.Message, error) {
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	for {
		var cause error
		select {
		case <-b.Done():
		case <-ctx.Done():
			cause = context.Cause(ctx)
		}
		resp, err := b.Finish(cause)
		if !errors.Is(err, ErrSlow) {
			return resp, err
		}
		b.Resume(ctx)
	}
}

// call begins a request for the caller in ctx and waits for the response.
func call[R proto.Message](ctx context.Context, s *Server, req proto.Message) (R, error) {
	return responseAs[R](s.Wait(ctx, s.Begin(auth.CallerFrom(ctx), req, nil)))
}

// write is like call for a Raft command built by this package.
func write[R proto.Message](
	ctx context.Context, s *Server, req *pb.InternalRaftRequest,
) (R, error) {
	return responseAs[R](s.command(ctx, req))
}

func responseAs[R proto.Message](response proto.Message, err error) (R, error) {
	var none R
	if err != nil {
		return none, err
	}
	resp, ok := response.(R)
	if !ok {
		return none, fmt.Errorf("%w: unexpected state machine result of type %T", replica.ErrBroken,
			response)
	}
	return resp, nil
}

// command proposes a Raft command that this package built, for the caller in ctx.
func (s *Server) command(
	ctx context.Context, req *pb.InternalRaftRequest,
) (_ proto.Message, err error) {
	if err := s.requireFeatureLevel(ctx, command.OperationOf(req).Level()); err != nil {
		return nil, err
	}
	end, err := s.audit.BeginCommand(ctx, req)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return s.Wait(ctx, s.beginWrite(auth.CallerFrom(ctx), req, nil))
}

// propose is like write, but discards the response and is not audited.
func (s *Server) propose(ctx context.Context, req *pb.InternalRaftRequest) error {
	_, err := s.Wait(ctx, s.beginWrite(auth.CallerFrom(ctx), req, nil))
	return err
}

// closed is the Done channel of requests that have nothing to wait for.
var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// rejectedRequest is a PendingRequest that has already failed.
type rejectedRequest struct{ err error }

func (rejectedRequest) Done() <-chan struct{}                 { return closed }
func (r rejectedRequest) Finish(error) (proto.Message, error) { return nil, r.err }
func (rejectedRequest) Resume(context.Context)                {}
