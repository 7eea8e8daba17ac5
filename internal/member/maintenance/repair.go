package maintenance

import (
	"context"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

const repairMethod = "Repair"

// repairMember serves a request with RepairKey.
func (s *Service) repairMember(
	ctx context.Context, id string,
) (_ *pb.DefragmentResponse, err error) {
	number, _ := strconv.ParseUint(id, 16, 64) // no member has the ID 0
	end, err := s.Auth.BeginAdmin(ctx, "MemberRepair", "member", group.MemberID(number))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	target, known := s.Local.LookUp(group.MemberID(number))
	repaired := new(wrapperspb.BoolValue)
	switch {
	case !known:
		return nil, store.ErrMemberNotFound
	case s.Local.Etcd() != nil:
		return nil, engine.AfterCutover("a repair")
	case target.ID == s.Local.ID():
		repaired, err = s.peerRepair(ctx, nil)
	default:
		err = s.Local.Invoke(ctx, target.ID, "/"+integrity.Service+"/"+repairMethod,
			new(emptypb.Empty), repaired)
	}
	if err != nil { // another endpoint would have the same result
		return nil, status.Error(codes.FailedPrecondition, status.Convert(err).Message())
	}
	resp := &pb.DefragmentResponse{Header: &pb.ResponseHeader{ClusterId: s.Local.ClusterID()}}
	if repaired.Value {
		resp.Header.MemberId = number
	}
	return resp, nil
}

// peerRepair runs the repair as a task, so that it outlives the request but not the member.
func (s *Service) peerRepair(ctx context.Context, _ *emptypb.Empty) (*wrapperspb.BoolValue, error) {
	var source string
	done := make(chan error, 1)
	if s.Local.Replica() == nil || !s.Tasks.TryGo(func(ctx context.Context) {
		var err error
		source, err = s.Integrity.Repair(ctx)
		done <- err
	}) {
		return nil, replica.ErrStopped
	}
	select {
	case err := <-done:
		return wrapperspb.Bool(source != ""), err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (s *Service) peerCondition(context.Context, *emptypb.Empty) (*wrapperspb.UInt32Value, error) {
	return s.Integrity.HandleCondition(), nil
}
