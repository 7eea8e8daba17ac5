package host

import (
	"context"
	"encoding/binary"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/membership"
	"github.com/kvorum/kvorum/host/internal/probe"
)

// service implements the built-in hostpb.Host service.
type service struct {
	hostpb.UnimplementedHostServer
	m *Member
}

func (s service) Hello(ctx context.Context, _ *hostpb.HelloRequest) (*hostpb.HelloResponse, error) {
	resp := &hostpb.HelloResponse{Name: s.m.cfg.ID, Id: uint64(s.m.id), Address: s.m.cfg.Address}
	if expect := s.m.cfg.expectedMembers(); expect > 0 {
		first := s.m.cfg.firstVersions()
		resp.Expect, resp.Level, resp.Version = uint32(expect), first.Level, first.Version
		_ = grpc.SetHeader(ctx, metadata.Pairs(probe.InitialDataKey, s.m.joiner.InitialData()))
	}
	if program := s.m.cfg.votingProgram(); program != "" {
		_ = grpc.SetHeader(ctx, metadata.Pairs(probe.ProgramKey, program))
	}
	if s.m.replicaOrNil() != nil {
		resp.Cluster = s.m.identity.Cluster
	}
	return resp, nil
}

func (s service) Members(
	context.Context, *hostpb.MembersRequest,
) (*hostpb.MembersResponse, error) {
	leader, _ := s.m.Leader()
	return &hostpb.MembersResponse{
		Members: membership.ToProto(s.m.peers()), Leader: uint64(leader.ID),
		Founders: s.m.joiner.Founders(),
	}, nil
}

func (s service) Join(
	ctx context.Context, req *hostpb.JoinRequest,
) (*hostpb.JoinResponse, error) {
	if s.m.replicaOrNil() == nil {
		return nil, status.Errorf(codes.Unavailable, "cannot join through %q: it has no group yet",
			s.m.cfg.ID)
	}
	_, err := s.m.add(ctx, 0, req.GetName(), req.GetAddress(), !req.GetLearner())
	return &hostpb.JoinResponse{}, asStatus(err)
}

func (s service) Invite(
	_ context.Context, req *hostpb.InviteRequest,
) (*hostpb.InviteResponse, error) {
	return &hostpb.InviteResponse{}, s.m.accept(req)
}

func (s service) OpenSession(
	ctx context.Context, _ *hostpb.OpenSessionRequest,
) (*hostpb.OpenSessionResponse, error) {
	// safe to retry: an extra session is harmless
	result, _, err := s.m.propose(ctx, hoststate.OpenCommand(), true)
	if err != nil {
		return nil, err
	}
	id, _ := binary.Uvarint(result)
	return &hostpb.OpenSessionResponse{Session: id}, nil
}

func (s service) Propose(
	ctx context.Context, req *hostpb.ProposeRequest,
) (*hostpb.ProposeResponse, error) {
	result, err := s.m.Propose(ctx, req.GetCommand())
	return &hostpb.ProposeResponse{Result: result}, err
}

func (s service) Query(
	ctx context.Context, req *hostpb.QueryRequest,
) (*hostpb.QueryResponse, error) {
	answer, err := s.m.Query(ctx, req.GetQuery())
	return &hostpb.QueryResponse{Result: answer}, err
}

// Query performs a linearizable query. The state machine must implement Querier, or be a Disk with
// Query set. If the query panics, the panic is logged and Query returns a *Rejected with
// codes.Internal.
func (m *Member) Query(ctx context.Context, query []byte) (_ []byte, err error) {
	defer m.panics.contain(ctx, "query", &err)
	var answer []byte
	var rejected error
	err = m.readLinearizable(ctx, func() { answer, rejected = m.cfg.State.query(query) })
	if rejected != nil {
		return nil, rejection(rejected)
	}
	return answer, err
}

// asStatus attaches a gRPC status code to an error of this package.
func asStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return &outcome{err, false}
}
