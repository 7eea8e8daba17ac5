package main

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func (f *fakeMember) Compact(
	_ context.Context, r *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Revision > f.revision {
		return nil, rpctypes.ErrGRPCFutureRev
	}
	return &pb.CompactionResponse{Header: f.header()}, nil
}

// Alarm reports one NOSPACE alarm until it is cleared.
func (f *fakeMember) Alarm(_ context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resp := &pb.AlarmResponse{Header: f.header()}
	if !f.disarmed {
		resp.Alarms = []*pb.AlarmMember{{MemberID: 0xa1, Alarm: pb.AlarmType_NOSPACE}}
	}
	f.disarmed = f.disarmed || r.Action == pb.AlarmRequest_DEACTIVATE && r.MemberID == 0xa1 &&
		r.Alarm == pb.AlarmType_NOSPACE
	return resp, nil
}

func (f *fakeMember) Defragment(
	context.Context, *pb.DefragmentRequest,
) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{Header: &pb.ResponseHeader{MemberId: 0xa1, RaftTerm: 2}}, nil
}

func (f *fakeMember) HashKV(_ context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if r.Revision > 1 {
		return nil, rpctypes.ErrGRPCFutureRev
	}
	return &pb.HashKVResponse{Hash: 0xabc, HashRevision: 1, CompactRevision: -1}, nil
}

func (f *fakeMember) MoveLeader(
	_ context.Context, r *pb.MoveLeaderRequest,
) (*pb.MoveLeaderResponse, error) {
	if r.TargetID != 0xa1 {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	return &pb.MoveLeaderResponse{}, nil
}
