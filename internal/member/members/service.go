package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrManaged is returned for a client's request to change the members or the witness of a logical
// cluster. It would let a tenant make the machine connect to any address, or write to any path.
var ErrManaged = errors.New("the members of a logical cluster are managed by its root: run " +
	"\"kvorum cluster move\" there")

// leaveRetryInterval is the delay between attempts to leave the cluster.
const leaveRetryInterval = 300 * time.Millisecond

// Service changes the membership. Its methods are safe for concurrent use.
type Service struct {
	pb.UnsafeClusterServer // a missing method is a compile error

	Local *local.Member
	Auth  *request.Guard
	// Witness also pings the voters, so every member has one. Its default can reach no witness.
	Witness *witnessctl.Controller
	// WitnessChanges, if set, serves ChangeWitness.
	WitnessChanges func(
		context.Context, *memberspb.WitnessChangeRequest,
	) (*memberspb.WitnessChangeResponse, error)
	// RejectsChanges makes all requests to change the members or the witness fail with ErrManaged.
	RejectsChanges bool
	// Gone is member.Hooks.Gone.
	Gone func(context.Context) (func(name string) bool, error)
	// Manager is set by OpenManager. It performs no authorization.
	Manager membership.Manager

	redirector atomic.Pointer[Redirector] // nil until the member serves clients
}

// OpenManager connects a Manager that has its rules to this member.
func (s *Service) OpenManager(m membership.Manager) {
	s.Witness = witnessctl.New(s.WitnessConfig())
	m.Cluster = cluster{s.Local, s}
	m.BeforeRemoval, m.Logger = s.redirectClients, s.Local.Logger
	m.Promoted = func() { s.Local.Observer.Promoted(nil) }
	m.FollowsEtcd = func() bool { return s.Local.Etcd() != nil }
	s.Manager = m
}

// Register adds the Service's methods to the peer port.
func (s *Service) Register(mux *peerrpc.Mux) {
	peerrpc.Handle(mux, peerrpc.MemberService, "Progress", s.peerProgress)
	peerrpc.Handle(mux, peerrpc.MemberService, redirectMethod, s.peerRedirect)
	peerrpc.Handle(mux, integrity.Service, "Moved", s.peerMoved)
}

// Start is the Service's supervisor.Component.
func (s *Service) Start(tasks *supervisor.Supervisor) {
	tasks.GoWhileLeader(s.Manager.Reconcile)
	if s.Gone != nil {
		tasks.GoWhileLeader(func(ctx context.Context) {
			s.Manager.RemoveDecommissioned(ctx, s.Gone)
		})
	}
}

// MemberList lists the members. The read is linearizable if req.Linearizable is set.
func (s *Service) MemberList(
	ctx context.Context, req *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	if err := s.Local.BarrierUnless(ctx, !req.Linearizable); err != nil {
		return nil, err
	}
	if err := s.Auth.RequireProbeUnless(ctx, s.Auth.Unguarded().Basic); err != nil {
		return nil, err
	}
	return &pb.MemberListResponse{
		Header: s.MemberHeader(), Members: memberMessages(s.Local.MemberTable()),
	}, nil
}

// MemberAdd adds a member. A new voter is reported as a voter, although internally it is a learner
// until it has caught up.
func (s *Service) MemberAdd(
	ctx context.Context, req *pb.MemberAddRequest,
) (_ *pb.MemberAddResponse, err error) {
	end, err := s.BeginMemberChange(ctx, "MemberAdd",
		"name", memberspb.AddedName(req), "peer_urls", req.PeerURLs, "learner", req.IsLearner)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	manager := s.Manager
	if memberspb.AddsMachine(req) {
		manager.MaxLearners = 0
	}
	added, table, err := manager.Add(ctx, memberspb.AddedName(req), req.PeerURLs, req.IsLearner)
	if err != nil {
		return nil, err
	}
	return &pb.MemberAddResponse{
		Header: s.MemberHeader(), Member: memberMessage(added), Members: memberMessages(table),
	}, nil
}

// MemberRemove removes a member permanently.
func (s *Service) MemberRemove(
	ctx context.Context, req *pb.MemberRemoveRequest,
) (_ *pb.MemberRemoveResponse, err error) {
	end, err := s.BeginMemberChange(ctx, "MemberRemove", "member", group.MemberID(req.ID))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	table, err := s.Manager.Remove(ctx, group.MemberID(req.ID))
	if err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{
		Header: s.MemberHeader(), Members: memberMessages(table),
	}, nil
}

// MemberUpdate changes a member's peer URLs.
func (s *Service) MemberUpdate(
	ctx context.Context, req *pb.MemberUpdateRequest,
) (_ *pb.MemberUpdateResponse, err error) {
	end, err := s.BeginMemberChange(ctx, "MemberUpdate",
		"member", group.MemberID(req.ID), "peer_urls", req.PeerURLs)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	table, err := s.Manager.UpdatePeerURLs(ctx, group.MemberID(req.ID), req.PeerURLs)
	if err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{
		Header: s.MemberHeader(), Members: memberMessages(table),
	}, nil
}

// MemberPromote promotes a learner that has caught up to a voter.
func (s *Service) MemberPromote(
	ctx context.Context, req *pb.MemberPromoteRequest,
) (_ *pb.MemberPromoteResponse, err error) {
	end, err := s.BeginMemberChange(ctx, "MemberPromote", "member", group.MemberID(req.ID))
	var table store.MemberTable
	if err == nil {
		defer end(&err)
		if id, etcd := group.MemberID(req.ID), s.Local.Etcd(); etcd != nil {
			err = etcd.Promote(ctx, id)
			table = s.Local.MemberTable()
		} else {
			table, err = s.Manager.Promote(ctx, id)
		}
	}
	s.Local.Observer.Promoted(err)
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{
		Header: s.MemberHeader(), Members: memberMessages(table),
	}, nil
}

// MemberReplace starts replacing a member; see membership.Manager.
func (s *Service) MemberReplace(
	ctx context.Context, old group.MemberID, peerURLs []string, name string,
) (_ store.Member, _ store.MemberTable, err error) {
	end, err := s.BeginMemberChange(ctx, "MemberReplace",
		"member", old, "name", name, "peer_urls", peerURLs)
	if err != nil {
		return store.Member{}, store.MemberTable{}, err
	}
	defer end(&err)
	return s.Manager.Replace(ctx, old, peerURLs, name)
}

// ChangeMembers applies a membership change and returns the resulting table. It requires the root
// role. It serves RaftAdmin and raftexample, to which etcd's own rules do not apply.
func (s *Service) ChangeMembers(
	ctx context.Context, c membership.Change,
) (_ store.MemberTable, err error) {
	end, err := s.BeginMemberChange(ctx, "ChangeMembers", "change", describeChange(c))
	if err != nil {
		return store.MemberTable{}, err
	}
	defer end(&err)
	if s.Local.Etcd() != nil {
		// Skipping the checks is safe only if new voters start as learners.
		return store.MemberTable{}, engine.AfterCutover("changing members through this API")
	}
	manager := s.Manager
	if slices.Contains(c.Remove, s.Local.ID()) {
		manager.BeforeRemoval = nil // RaftAdmin's clients fetch the result with a second call
	}
	c.Force = c.Force || manager.ForceReconfig
	return manager.Change(ctx, c)
}

// Leave removes this member from its cluster and returns when stopped is closed. It retries while
// the removal is rejected, for example because it would cause a loss of quorum.
func (s *Service) Leave(ctx context.Context, stopped <-chan struct{}) error {
	for {
		within, cancel := context.WithTimeout(ctx, s.Local.RequestTimeout())
		_, err := s.Manager.Remove(within, s.Local.ID())
		cancel()
		wait := leaveRetryInterval
		if err == nil || errors.Is(err, store.ErrMemberNotFound) {
			wait = time.Hour // removed; wait for the member to stop
		}
		select {
		case <-stopped:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("failed to leave the cluster: %w", cmp.Or(err, context.Cause(ctx)))
		case <-time.After(wait):
		}
	}
}

// BeginMemberChange is Guard.BeginAdmin for an operation that changes the members or the witness.
func (s *Service) BeginMemberChange(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	if end, err = s.Auth.BeginAdmin(ctx, operation, arguments...); err == nil && s.RejectsChanges {
		err = ErrManaged
		end(&err)
	}
	return end, err
}

// MemberHeader returns a header without a revision, as etcd does for membership RPCs.
func (s *Service) MemberHeader() *pb.ResponseHeader {
	return s.Local.FillHeader(&pb.ResponseHeader{})
}

// memberMessage converts a member to etcd's representation.
func memberMessage(m store.Member) *pb.Member {
	out := &pb.Member{
		ID: uint64(m.ID), Name: m.PublishedName(), PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
		IsLearner: m.IsManualLearner(),
	}
	if m.Pending() {
		memberspb.SetAddedName(out, m.Name)
	}
	if m.IsLearner && !out.IsLearner {
		memberspb.SetLearns(out)
	}
	return out
}

func memberMessages(t store.MemberTable) (out []*pb.Member) {
	for _, m := range t.Rows {
		out = append(out, memberMessage(m))
	}
	return out
}

// describeChange lists the steps of a membership change for the audit log.
func describeChange(c membership.Change) (steps []string) {
	for _, m := range c.New {
		steps = append(steps, "add "+m.Name+" at "+strings.Join(m.PeerURLs, " "))
	}
	for _, m := range c.Set {
		steps = append(steps, "update "+m.ID.String()+" at "+strings.Join(m.PeerURLs, " "))
	}
	for _, id := range c.Learn {
		steps = append(steps, "demote "+id.String())
	}
	for _, id := range c.Remove {
		steps = append(steps, "remove "+id.String())
	}
	return steps
}
