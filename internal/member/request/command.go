package request

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
)

// Write is like Command, for a response of a known type.
func Write[R proto.Message](
	ctx context.Context, p *Pipeline, req *pb.InternalRaftRequest,
) (R, error) {
	return responseAs[R](p.Command(ctx, req))
}

// Command proposes a Raft command that a service built, for the caller in ctx.
func (p *Pipeline) Command(
	ctx context.Context, req *pb.InternalRaftRequest,
) (_ proto.Message, err error) {
	if err := p.RequireFeatureLevel(ctx, command.OperationOf(req).Level()); err != nil {
		return nil, err
	}
	end, err := p.auth.Audit.BeginCommand(ctx, req)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return p.Wait(ctx, p.beginWrite(auth.CallerFrom(ctx), req))
}

// ProposeAsCaller is like Command, but discards the response and is not audited.
func (p *Pipeline) ProposeAsCaller(ctx context.Context, req *pb.InternalRaftRequest) error {
	_, err := p.Wait(ctx, p.beginWrite(auth.CallerFrom(ctx), req))
	return err
}

// Propose is like ProposeAsCaller, for a command of the member itself.
func (p *Pipeline) Propose(ctx context.Context, req *pb.InternalRaftRequest) error {
	return p.ProposeAsCaller(auth.Internal(ctx), req)
}

// Submit is like Propose, for an encoded command that needs none of a request's checks.
func (p *Pipeline) Submit(ctx context.Context, encoded []byte) error {
	w := &pendingWrite{pipeline: p}
	proposal, err := p.local.Submit(encoded, &w.storage)
	w.proposal = proposal
	w.endAttempt(err)
	_, err = p.Wait(ctx, w)
	return err
}

// RequireFeatureLevel returns store.ErrFeatureLevel unless the cluster has reached the level. It is
// meant for administrative requests: a caller without the root role gets an authorization error
// instead.
func (p *Pipeline) RequireFeatureLevel(ctx context.Context, level uint64) error {
	if p.local.FeatureLevel() >= level {
		return nil
	}
	if p.local.Etcd() != nil {
		return engine.AfterCutover("this feature")
	}
	if err := p.local.Barrier(ctx); err != nil { // this member may lag behind
		return err
	}
	if err := p.auth.RequireAdmin(ctx); err != nil || p.local.FeatureLevel() >= level {
		return err
	}
	return store.ErrFeatureLevel
}
