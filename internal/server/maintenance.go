package server

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Errors returned by the Maintenance service.
var (
	// ErrNotLeader is returned by MoveLeader on a member that is not the leader.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrBadTransferee is returned by MoveLeader if the target is not a voting member.
	ErrBadTransferee = errors.New("cannot transfer leadership to this member")
	// ErrTransferTimeout is returned by MoveLeader if the target did not become the leader in time.
	// The transfer may still complete. The text is etcd's, which has no gRPC code for it.
	ErrTransferTimeout = errors.New("etcdserver: request timed out, leader transfer took too long")
	// ErrDowngradeFormat is returned by Downgrade for a malformed version.
	ErrDowngradeFormat = errors.New("downgrade target is not a valid version")
	// ErrDowngradeTarget is returned by Downgrade unless the target is the previous minor version.
	ErrDowngradeTarget = errors.New("downgrade target is not the previous minor version")
	// ErrDowngradeInProcess is returned by Downgrade if a downgrade is already enabled.
	ErrDowngradeInProcess = errors.New("a downgrade is already in progress")
	// ErrUnknownMethod is returned by Downgrade for an unknown action. The text is etcd's, which
	// has no gRPC code for it.
	ErrUnknownMethod = errors.New("etcdserver: unknown method")
)

// Status describes this member. The standard version fields hold the etcd API version; Kvorum's
// release is in an extension field. Sizes are logical, as counted by the quota.
func (s *Server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := s.requireUserUnless(ctx, s.unguarded().Maintenance); err != nil {
		return nil, err
	}
	st := s.member.Status()
	down := s.store.Downgrade()
	size := s.store.SizeBytes()
	resp := &pb.StatusResponse{
		Header:           s.header(nil),
		Version:          APIVersion,
		DbSize:           size,
		DbSizeInUse:      size,
		DbSizeQuota:      s.Quota(),
		Leader:           uint64(st.Leader),
		RaftIndex:        uint64(st.Committed),
		RaftTerm:         uint64(st.Term),
		RaftAppliedIndex: uint64(st.Applied),
		IsLearner:        s.IsLearner(),
		StorageVersion:   storageVersion,
		DowngradeInfo:    &pb.DowngradeInfo{Enabled: down.Enabled, TargetVersion: down.Target},
	}
	if s.cfg.Version != "" {
		memberspb.SetVersion(resp, s.cfg.Version)
	}
	memberspb.SetFeatures(resp, s.features())
	s.addHistoryStatus(resp)
	if m, ok := s.Migration(); ok {
		memberspb.SetMigration(resp, m)
	}
	if err := s.extendStatus(ctx, resp); err != nil {
		return nil, err
	}
	own := s.forClients(s.Describe())
	if own.Archive != nil {
		memberspb.SetArchive(resp, *own.Archive)
	}
	if own.Witness != nil {
		memberspb.SetWitness(resp, *own.Witness)
	}
	memberspb.SetAudited(resp, *own.Audited)
	memberspb.SetDisconnected(resp, s.disconnected())
	memberspb.SetSnapshotTransfers(resp, s.snapshotTransfers())
	findings := own.Findings()
	resp.Errors = findings.Texts(health.StatusErrors)
	if warnings := findings.Texts(health.StatusWarning); warnings != nil {
		memberspb.SetWarning(resp, strings.Join(warnings, "; "))
	}
	return resp, nil
}

// Defragment waits until this member's database files no longer hold compacted revisions. Unlike in
// etcd, it does not block other requests. See also RepairKey.
func (s *Server) Defragment(
	ctx context.Context, _ *pb.DefragmentRequest,
) (_ *pb.DefragmentResponse, err error) {
	if id := metadata.ValueFromIncomingContext(ctx, RepairKey); len(id) > 0 {
		return s.repairMember(ctx, id[0])
	}
	end, err := s.beginAdmin(ctx, "Defragment")
	if err != nil {
		return nil, err
	}
	defer end(&err)
	began := time.Now()
	// Another member may have acknowledged the compaction. As in etcd, no quorum is required.
	if err := s.barrier(ctx, !s.HasLeader()); err != nil && s.HasLeader() {
		return nil, err
	}
	if err := s.store.Reclaim(ctx); err != nil {
		return nil, err
	}
	if err := s.migrator.Defragment(ctx); err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("finished defragmentation", "took", time.Since(began))
	s.observer().Took(Defragmentation, time.Since(began))
	return &pb.DefragmentResponse{}, nil
}

// Hash returns the rolling hash of all changes, folded to 32 bits. It is equal on members that have
// applied the same entries.
func (s *Server) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	defer func(began time.Time) { s.observer().Took(HashAll, time.Since(began)) }(time.Now())
	h := s.store.Hash()
	return &pb.HashResponse{Header: s.header(nil), Hash: nonZeroHash(uint32(h ^ h>>32))}, nil
}

// nonZeroHash maps 0 to 1, because the JSON gateway omits zero fields.
func nonZeroHash(h uint32) uint32 { return max(h, 1) }

// HashKV returns a checksum of the keys at the requested revision (0 for the current one). It is
// equal on all members, and is not changed by compacting to that revision. Before the cutover from
// etcd, it is etcd's checksum instead.
func (s *Server) HashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	if resp, err := s.migrator.HashKV(ctx, req.Revision); resp != nil || err != nil {
		return resp, err
	}
	resp, err := s.hashAt(ctx, req.Revision, mvcc.HashRetained)
	if err == nil {
		resp.Hash = nonZeroHash(resp.Hash)
	}
	return resp, err
}

// hashKV returns the checksum that members compare with each other, which includes the history. Its
// definition must not change, because members of different releases compare it.
func (s *Server) hashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return s.hashAt(ctx, req.Revision, mvcc.HashHistory)
}

func (s *Server) hashAt(
	ctx context.Context, rev int64, of mvcc.HashScope,
) (*pb.HashKVResponse, error) {
	began := time.Now()
	h, err := s.store.HashAt(ctx, rev, of)
	if err != nil {
		return nil, err
	}
	if s.cfg.Observer != nil {
		s.cfg.Observer.Hashed(time.Since(began))
	}
	return &pb.HashKVResponse{
		Header: s.header(&pb.ResponseHeader{Revision: h.Newest}),
		Hash:   h.Hash, CompactRevision: h.CompactRevision, HashRevision: h.Revision,
	}, nil
}

// MoveLeader transfers leadership to a voting member and waits until that member is the leader. It
// must be called on the leader.
func (s *Server) MoveLeader(
	ctx context.Context, req *pb.MoveLeaderRequest,
) (_ *pb.MoveLeaderResponse, err error) {
	begin := s.beginAdmin
	if s.unguarded().Maintenance {
		begin = s.audit.Begin
	}
	end, err := begin(ctx, "MoveLeader", "member", group.MemberID(req.TargetID))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if s.member.Leadership().Role != replica.Leader {
		return nil, ErrNotLeader
	}
	target, known := s.lookUp(group.MemberID(req.TargetID))
	if !known || target.IsLearner {
		return nil, ErrBadTransferee
	}
	if target.ID == s.id {
		return &pb.MoveLeaderResponse{}, nil
	}
	s.cfg.Logger.Info("leadership transfer starting", "transferee-member-id", target.ID.String())
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
	defer cancel()
	if err := s.member.TransferLeadership(ctx, target.ID); err != nil {
		s.cfg.Logger.Warn("leadership transfer failed", "transferee-member-id", target.ID.String(),
			"error", err)
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", ErrTransferTimeout, err)
		}
		return nil, err
	}
	s.cfg.Logger.Info("leadership transfer finished", "new-leader-member-id", target.ID.String())
	return &pb.MoveLeaderResponse{}, nil
}

// Downgrade responds like etcd and records the downgrade request in the replicated state. It has no
// other effect, because Kvorum's storage does not depend on the etcd version.
func (s *Server) Downgrade(
	ctx context.Context, req *pb.DowngradeRequest,
) (_ *pb.DowngradeResponse, err error) {
	end, err := s.beginAdmin(ctx, "Downgrade", "action", req.Action, "version", req.Version)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if s.migrator.Following() {
		return nil, migrator.AfterCutover("a downgrade through a Kvorum member")
	}
	switch req.Action {
	case pb.DowngradeRequest_VALIDATE:
		err = s.checkDowngrade(ctx, req.Version)
	case pb.DowngradeRequest_ENABLE:
		if err = s.checkDowngrade(ctx, req.Version); err == nil {
			err = s.setDowngrade(ctx, &membershippb.DowngradeInfoSetRequest{
				Enabled: true, Ver: downgradeTarget,
			})
		}
	case pb.DowngradeRequest_CANCEL:
		if err = s.barrier(ctx, false); err == nil && s.store.Downgrade().Enabled {
			err = s.setDowngrade(ctx, &membershippb.DowngradeInfoSetRequest{})
		}
	default:
		err = ErrUnknownMethod
	}
	if err != nil {
		return nil, err
	}
	return &pb.DowngradeResponse{Header: s.header(nil), Version: clusterMinor}, nil
}

func (s *Server) setDowngrade(ctx context.Context, r *membershippb.DowngradeInfoSetRequest) error {
	return s.propose(ctx, &pb.InternalRaftRequest{DowngradeInfoSet: r})
}

// checkDowngrade returns nil if a downgrade to version can be enabled.
func (s *Server) checkDowngrade(ctx context.Context, version string) error {
	target, ok := minorOf(version)
	if !ok {
		if target, ok = minorOf(version + ".0"); !ok {
			return ErrDowngradeFormat
		}
	}
	if err := s.barrier(ctx, false); err != nil {
		return err
	}
	if target != downgradeTarget {
		return ErrDowngradeTarget
	}
	if s.store.Downgrade().Enabled {
		return ErrDowngradeInProcess
	}
	return nil
}

// minorOf parses MAJOR.MINOR.PATCH with an optional suffix and returns MAJOR.MINOR.0.
func minorOf(version string) (string, bool) {
	version, _, _ = strings.Cut(version, "+")
	version, _, _ = strings.Cut(version, "-")
	parts := strings.SplitN(version, ".", 3)
	if len(parts) != 3 {
		return "", false
	}
	var n [3]uint64
	for i, p := range parts {
		var err error
		if n[i], err = strconv.ParseUint(p, 10, 63); err != nil {
			return "", false
		}
	}
	return fmt.Sprintf("%d.%d.0", n[0], n[1]), true
}
