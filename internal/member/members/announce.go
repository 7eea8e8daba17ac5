package members

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// formerAddressTimeout limits the check that a member has left its recorded peer URLs.
const formerAddressTimeout = 2 * time.Second

// AnnouncePeerURLs announces this member's new peer URLs to the cluster, retrying until it
// succeeds. It returns false if ctx is done first.
func (s *Service) AnnouncePeerURLs(ctx context.Context, urls []string) bool {
	req := &pb.MemberUpdateRequest{ID: uint64(s.Local.ID()), PeerURLs: urls}
	log := s.Local.Logger.With("peer-urls", urls)
	log.Info("peer URLs changed since the last start; announcing them to the cluster")
	for tries := 1; ; tries++ {
		err := s.announceOnce(ctx, req)
		if err == nil {
			return true
		}
		if ctx.Err() == nil && tries == 2 { // the first attempt usually precedes the election
			log.Warn("failed to announce the new peer URLs; retrying. If this persists, run "+
				"against another member: kvorum member update "+s.Local.ID().String()+
				" --peer-urls "+strings.Join(urls, ","), "error", err)
		}
		if !wait.For(ctx, s.Local.ElectionTimeout()) {
			return false
		}
	}
}

// announceOnce updates this member's entry in the member table. Without a known leader, it
// forwards the update to another member: outgoing connections work, but peers still dial the old
// address.
func (s *Service) announceOnce(ctx context.Context, req *pb.MemberUpdateRequest) error {
	ctx, cancel := context.WithTimeout(ctx, s.Local.RequestTimeout())
	defer cancel()
	if s.Local.HasLeader() {
		_, err := s.Manager.UpdatePeerURLs(ctx, group.MemberID(req.ID), req.PeerURLs)
		return err
	}
	failed := []error{errors.New("no known leader")}
	for _, m := range s.Local.Members() {
		if m.ID == s.Local.ID() {
			continue
		}
		err := s.Local.Invoke(ctx, m.ID, "/"+integrity.Service+"/Moved", req, &emptypb.Empty{})
		if err == nil {
			return nil
		}
		failed = append(failed, fmt.Errorf("member %s: %w", m.ID, err))
	}
	return errors.Join(failed...)
}

// peerMoved updates the peer URLs of a member that changed its address and that the leader
// therefore cannot reach.
func (s *Service) peerMoved(
	ctx context.Context, req *pb.MemberUpdateRequest,
) (*emptypb.Empty, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if from := md.Get("kvorum-from"); len(from) != 1 || from[0] != group.MemberID(req.ID).String() {
		return nil, status.Error(codes.PermissionDenied,
			"a member can only announce its own peer URLs")
	}
	// The sender may be a copy whose original has started since, or will before the election.
	if err := s.Local.Barrier(ctx); err != nil {
		return nil, err
	}
	ping, cancel := context.WithTimeout(ctx, formerAddressTimeout)
	defer cancel()
	if s.Ping(ping, group.MemberID(req.ID)) == nil {
		return nil, status.Error(codes.AlreadyExists,
			"the member responds at its recorded peer URLs: if this process runs on a copy of "+
				"its data directory, stop it")
	}
	_, err := s.Manager.UpdatePeerURLs(ctx, group.MemberID(req.ID), req.PeerURLs)
	return &emptypb.Empty{}, err
}
