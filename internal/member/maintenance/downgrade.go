package maintenance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/raft/engine"
)

// clusterMinor is the cluster version in a Downgrade response. downgradeTarget is the previous
// minor version.
const (
	clusterMinor    = "3.7"
	downgradeTarget = "3.6.0"
)

// Errors returned for a downgrade.
var (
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

// Downgrade responds like etcd and records the downgrade request in the replicated state. It has no
// other effect, because Kvorum's storage does not depend on the etcd version.
func (s *Service) Downgrade(
	ctx context.Context, req *pb.DowngradeRequest,
) (_ *pb.DowngradeResponse, err error) {
	end, err := s.Auth.BeginAdmin(ctx, "Downgrade", "action", req.Action, "version", req.Version)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if s.Local.Etcd() != nil {
		return nil, engine.AfterCutover("a downgrade through a Kvorum member")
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
		if err = s.Local.Barrier(ctx); err == nil && s.Store.Downgrade().Enabled {
			err = s.setDowngrade(ctx, &membershippb.DowngradeInfoSetRequest{})
		}
	default:
		err = ErrUnknownMethod
	}
	if err != nil {
		return nil, err
	}
	return &pb.DowngradeResponse{Header: s.Local.FillHeader(nil), Version: clusterMinor}, nil
}

func (s *Service) setDowngrade(ctx context.Context, r *membershippb.DowngradeInfoSetRequest) error {
	return s.Requests.ProposeAsCaller(ctx, &pb.InternalRaftRequest{DowngradeInfoSet: r})
}

// checkDowngrade returns nil if a downgrade to version can be enabled.
func (s *Service) checkDowngrade(ctx context.Context, version string) error {
	target, ok := minorOf(version)
	if !ok {
		if target, ok = minorOf(version + ".0"); !ok {
			return ErrDowngradeFormat
		}
	}
	if err := s.Local.Barrier(ctx); err != nil {
		return err
	}
	if target != downgradeTarget {
		return ErrDowngradeTarget
	}
	if s.Store.Downgrade().Enabled {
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
