package etcd

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
)

// witnessesServer implements the kvorum.v1.Witnesses service.
type witnessesServer struct {
	memberspb.UnimplementedWitnessesServer
	member ClusterService
}

// Change adds, replaces or removes the witness.
func (s *witnessesServer) Change(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (*memberspb.WitnessChangeResponse, error) {
	resp, err := s.member.ChangeWitness(ctx, req)
	if errors.Is(err, witnessctl.ErrRejected) {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return respond(resp, err)
}
