package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrRemoved is the stop reason of a member that was removed from its cluster. Open also returns it
// for such a member. See Server.Err.
var ErrRemoved = replica.ErrRemoved

// leaveRetryInterval is the delay between attempts to leave the cluster.
const leaveRetryInterval = 300 * time.Millisecond

// ErrWiped is the stop reason of a member whose data directory is not the one registered with the
// cluster.
var ErrWiped = replica.ErrWiped

// memberManager returns the membership manager. It performs no authorization: methods that act for
// a client must require the root role.
func (s *Server) memberManager() membership.Manager {
	return membership.Manager{
		Cluster: cluster{s}, Strict: s.cfg.StrictReconfig, MaxLearners: s.cfg.MaxLearners,
		RemoveDeadAfter: s.cfg.Tuning.RemoveDeadAfter,
		RemoveDeadFloor: s.cfg.Tuning.RemoveDeadFloor,
		CheckRemoval:    s.checkRemoval, CheckReplacement: s.cfg.CheckReplacement,
		BeforeRemoval: cluster{s}.redirectClients,
		Promoted:      func() { s.observer().Promoted(nil) },
		Tick:          s.cfg.TickInterval, Logger: s.cfg.Logger,
	}
}

// cluster adapts a Server to membership.Cluster.
type cluster struct{ *Server }

func (c cluster) ConnectedSince(id group.MemberID) time.Time {
	return c.transport.PeerStatus(id).Since
}

func (c cluster) Reconfigure(ctx context.Context, r replica.Reconfiguration) (any, error) {
	return c.member.Reconfigure(ctx, witnessctl.Adjust(c.MemberTable().Config, r))
}

func (c cluster) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, c.RequestTimeout(), ErrTimeout)
}

func (c cluster) Done() <-chan struct{} { return c.member.Done() }

// MemberTable returns this member's copy of the member table, including the configuration index for
// conditional changes.
func (s *Server) MemberTable() store.MemberTable { return s.store.MemberTable() }

// ChangeMembers applies a membership change and returns the resulting table. It requires the root
// role. It skips the connectivity checks of --strict-reconfig-check, which are left to the caller.
func (s *Server) ChangeMembers(
	ctx context.Context, c membership.Change,
) (_ store.MemberTable, err error) {
	end, err := s.beginMemberChange(ctx, "ChangeMembers", "change", describeChange(c))
	if err != nil {
		return store.MemberTable{}, err
	}
	defer end(&err)
	if s.migrator.Following() {
		// Skipping the checks is safe only if new voters start as learners.
		return store.MemberTable{}, migrator.AfterCutover("changing members through this API")
	}
	manager := s.memberManager()
	if slices.Contains(c.Remove, s.id) {
		manager.BeforeRemoval = nil // RaftAdmin's clients fetch the result with a second call
	}
	return manager.Change(ctx, c)
}

// MemberReplace starts replacing a member; see membership.Manager.
func (s *Server) MemberReplace(
	ctx context.Context, old group.MemberID, peerURLs []string, name string,
) (_ store.Member, _ store.MemberTable, err error) {
	end, err := s.beginMemberChange(ctx, "MemberReplace",
		"member", old, "name", name, "peer_urls", peerURLs)
	if err != nil {
		return store.Member{}, store.MemberTable{}, err
	}
	defer end(&err)
	return s.memberManager().Replace(ctx, old, peerURLs, name)
}

// WaitVoter waits until a member is a voter; see membership.Manager.
func (s *Server) WaitVoter(ctx context.Context, id group.MemberID) (store.MemberTable, error) {
	return s.memberManager().WaitVoter(ctx, id)
}

// MemberList lists the members. The read is linearizable if req.Linearizable is set.
func (s *Server) MemberList(
	ctx context.Context, req *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	if err := s.barrier(ctx, !req.Linearizable); err != nil {
		return nil, err
	}
	if err := s.requireUserUnless(ctx, s.unguarded().Basic); err != nil {
		return nil, err
	}
	return &pb.MemberListResponse{
		Header: s.memberHeader(), Members: memberMessages(s.store.MemberTable()),
	}, nil
}

// memberHeader returns a header without a revision, as etcd does for membership RPCs.
func (s *Server) memberHeader() *pb.ResponseHeader { return s.header(&pb.ResponseHeader{}) }

// MemberAdd adds a member. A new voter is reported as a voter, although internally it is a learner
// until it has caught up.
func (s *Server) MemberAdd(
	ctx context.Context, req *pb.MemberAddRequest,
) (_ *pb.MemberAddResponse, err error) {
	end, err := s.beginMemberChange(ctx, "MemberAdd",
		"name", memberspb.AddedName(req), "peer_urls", req.PeerURLs, "learner", req.IsLearner)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	manager := s.memberManager()
	if memberspb.AddsMachine(req) {
		manager.MaxLearners = 0
	}
	added, table, err := manager.Add(ctx, memberspb.AddedName(req), req.PeerURLs, req.IsLearner)
	if err != nil {
		return nil, err
	}
	return &pb.MemberAddResponse{
		Header: s.memberHeader(), Member: memberMessage(added), Members: memberMessages(table),
	}, nil
}

// MemberRemove removes a member permanently.
func (s *Server) MemberRemove(
	ctx context.Context, req *pb.MemberRemoveRequest,
) (_ *pb.MemberRemoveResponse, err error) {
	end, err := s.beginMemberChange(ctx, "MemberRemove", "member", group.MemberID(req.ID))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	table, err := s.memberManager().Remove(ctx, group.MemberID(req.ID))
	if err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{
		Header: s.memberHeader(), Members: memberMessages(table),
	}, nil
}

// Leave removes this member from its cluster and returns when Done is closed. It retries while the
// removal is rejected, for example because it would cause a loss of quorum.
func (s *Server) Leave(ctx context.Context) error {
	for {
		within, cancel := context.WithTimeout(ctx, s.RequestTimeout())
		_, err := s.memberManager().Remove(within, s.ID())
		cancel()
		wait := leaveRetryInterval
		if err == nil || errors.Is(err, store.ErrMemberNotFound) {
			wait = time.Hour // removed; wait for the member to stop
		}
		select {
		case <-s.Done():
			return nil
		case <-ctx.Done():
			return fmt.Errorf("failed to leave the cluster: %w", cmp.Or(err, context.Cause(ctx)))
		case <-time.After(wait):
		}
	}
}

// MemberUpdate changes a member's peer URLs.
func (s *Server) MemberUpdate(
	ctx context.Context, req *pb.MemberUpdateRequest,
) (_ *pb.MemberUpdateResponse, err error) {
	end, err := s.beginMemberChange(ctx, "MemberUpdate",
		"member", group.MemberID(req.ID), "peer_urls", req.PeerURLs)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	table, err := s.memberManager().UpdatePeerURLs(ctx, group.MemberID(req.ID), req.PeerURLs)
	if err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{
		Header: s.memberHeader(), Members: memberMessages(table),
	}, nil
}

// MemberPromote promotes a learner that has caught up to a voter.
func (s *Server) MemberPromote(
	ctx context.Context, req *pb.MemberPromoteRequest,
) (_ *pb.MemberPromoteResponse, err error) {
	end, err := s.beginMemberChange(ctx, "MemberPromote", "member", group.MemberID(req.ID))
	var table store.MemberTable
	if err == nil {
		defer end(&err)
		if id := group.MemberID(req.ID); s.migrator.Following() {
			err = s.migrator.Promote(ctx, id)
			table = s.store.MemberTable()
		} else {
			table, err = s.memberManager().Promote(ctx, id)
		}
	}
	s.observer().Promoted(err)
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{
		Header: s.memberHeader(), Members: memberMessages(table),
	}, nil
}

// ClusterIDOf returns the ID of a cluster that was bootstrapped with these members.
func ClusterIDOf(memberIDs []uint64) uint64 {
	var rows []store.Member
	for _, id := range slices.Sorted(slices.Values(memberIDs)) {
		rows = append(rows, store.Member{ID: group.MemberID(id)})
	}
	return membership.ClusterID(rows)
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
