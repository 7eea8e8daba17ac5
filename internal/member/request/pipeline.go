package request

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/snapshotrate"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/replica"
)

// Errors for requests that exceed a limit of this member. Such requests are never proposed.
var (
	// ErrRequestTooLarge is returned for a write above MaxRequestBytes.
	ErrRequestTooLarge = errors.New("request is too large")
	// ErrTooManyOps is returned for a transaction with more than MaxTxnOps compares or
	// operations.
	ErrTooManyOps = errors.New("too many operations in transaction")
)

// Store is the part of store.Store that serves reads. Writes go through Raft.
type Store interface {
	FeatureLevel() uint64
	Quotas() []store.Quota
	SizeBytes() int64
	HistoryBytes() int64
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	RangeInMemory(*pb.RangeRequest) *pb.RangeResponse
	RangeOrSend(context.Context, *pb.RangeRequest, store.RangeSender) (*pb.RangeResponse, error)
	RangeStream(context.Context, *pb.RangeRequest, func(*pb.RangeStreamResponse) error) error
	ReadTxn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	ReserveResponse(context.Context, proto.Message) error
}

// Config connects a Pipeline to its member.
type Config struct {
	Store     Store
	Admission *admission.Cluster
	Space     *space.Manager
	Lessor    *lessor.Lessor
	// MinLeaseTTL is in seconds. A shorter lease is granted with this TTL.
	MinLeaseTTL int64
	// Traffic counts each request, and SendRate receives its latency.
	Traffic  *traffic.History
	SendRate *snapshotrate.Controller
	Tasks    *supervisor.Supervisor
}

// Pipeline executes the requests of one member. It is safe for concurrent use.
type Pipeline struct {
	cfg   Config
	local *local.Member
	auth  *Guard

	txns, failed atomic.Uint64
}

// New returns the Pipeline of a member.
func New(member *local.Member, guard *Guard, cfg Config) *Pipeline {
	return &Pipeline{cfg: cfg, local: member, auth: guard}
}

// Counts returns the numbers of transactions received, and of proposals that returned no result.
func (p *Pipeline) Counts() (txns, failed uint64) { return p.txns.Load(), p.failed.Load() }

// Every request takes the same path: Begin starts it and Wait collects the response. A caller with
// one goroutine per request uses Call, which does both. A caller
// that multiplexes requests, such as package grpcserver, begins many and then waits for all.

// Pending is a request in flight. It is not safe for concurrent use.
type Pending interface {
	// Done is closed when Finish can be called without blocking. Requests in the same batch share a
	// channel.
	Done() <-chan struct{}
	// Finish collects the result after Done is closed. A non-nil cause abandons the request.
	Finish(cause error) (proto.Message, Progress, error)
	// Resume performs the blocking part of the request, limited by ctx. Done and Finish then apply
	// to the remaining work.
	Resume(ctx context.Context)
}

// Progress is how far Pending.Finish has taken a request.
type Progress uint8

const (
	// Finished means that the response or the error is final.
	Finished Progress = iota
	// NeedsResume means that the next step may block: it is a disk read, a call to another member
	// or a credential check. There is neither a response nor an error yet. Wait takes that step.
	NeedsResume
)

// Begin starts a request on behalf of who, without blocking. If sent is not nil, it is the wire
// encoding of the request and is decoded into req. Begin returns nil if decoding fails or the
// request type is not supported.
func (p *Pipeline) Begin(who auth.Caller, req proto.Message, sent []byte) Pending {
	if sent != nil && command.Decode(sent, req) != nil {
		return nil
	}
	switch req := req.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.CompactionRequest, *pb.LeaseRevokeRequest:
		return p.trackWrite(who, req, sent)
	case *pb.TxnRequest:
		p.txns.Add(1)
		if err := checkOps(req, p.local.MaxTxnOps()); err != nil {
			return rejectedRequest{err}
		}
		if command.IsReadOnly(req) {
			return p.trackRead(who, req, allSerializable(req))
		}
		return p.trackWrite(who, req, sent)
	case *pb.RangeRequest:
		return p.trackRead(who, req, req.Serializable)
	case *pb.LeaseGrantRequest:
		return p.trackWrite(who, p.grant(req), nil)
	case *pb.LeaseKeepAliveRequest:
		return p.trackKeepAlive(who, req)
	}
	return nil
}

// Wait blocks until b has a response or ctx is done.
func (p *Pipeline) Wait(ctx context.Context, b Pending) (proto.Message, error) {
	ctx, cancel := p.local.Bounded(ctx)
	defer cancel()
	for {
		var cause error
		select {
		case <-b.Done():
		case <-ctx.Done():
			cause = context.Cause(ctx)
		}
		resp, progress, err := b.Finish(cause)
		if progress == Finished {
			return resp, err
		}
		b.Resume(ctx)
	}
}

// Call begins a request for the caller in ctx and waits for the response.
func Call[R proto.Message](ctx context.Context, p *Pipeline, req proto.Message) (R, error) {
	return responseAs[R](p.Wait(ctx, p.Begin(auth.CallerFrom(ctx), req, nil)))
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

// closed is the Done channel of requests that have nothing to wait for.
var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// rejectedRequest is a Pending that has already failed.
type rejectedRequest struct{ err error }

func (rejectedRequest) Done() <-chan struct{} { return closed }

func (r rejectedRequest) Finish(error) (proto.Message, Progress, error) {
	return nil, Finished, r.err
}

func (rejectedRequest) Resume(context.Context) {}

// checkOps enforces etcd's limit on transaction size: the longest of the three lists counts, and
// the remainder of the limit applies to each nested transaction.
func checkOps(req *pb.TxnRequest, maxOps int) error {
	n := max(len(req.Compare), len(req.Success), len(req.Failure))
	if n > maxOps {
		return fmt.Errorf("%w: got %d, the limit is %d", ErrTooManyOps, n, maxOps)
	}
	for _, list := range [][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range list {
			if inner := op.GetRequestTxn(); inner != nil {
				if err := checkOps(inner, maxOps-n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// allSerializable reports whether a read-only transaction consists only of serializable ranges.
func allSerializable(req *pb.TxnRequest) bool {
	if len(req.Compare) > 0 {
		return false
	}
	for _, op := range append(req.Success[:len(req.Success):len(req.Success)], req.Failure...) {
		if r := op.GetRequestRange(); r == nil || !r.Serializable {
			return false
		}
	}
	return true
}

// grant returns the request to propose for a LeaseGrant.
func (p *Pipeline) grant(req *pb.LeaseGrantRequest) *pb.LeaseGrantRequest {
	grant := &pb.LeaseGrantRequest{ID: req.ID, TTL: max(req.TTL, p.cfg.MinLeaseTTL)}
	for grant.ID == 0 {
		grant.ID = rand.Int64()
	}
	return grant
}
