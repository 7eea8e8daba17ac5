package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// errOtherGroup is returned for a call that is addressed to another group.
var errOtherGroup = errors.New("the member does not belong to the client's group")

// checkGroup rejects a call that names another group than this member's. restored reports that
// this member's group was restored from the group that the call names.
func (m *Member) checkGroup(ctx context.Context) (restored bool, err error) {
	named := metadata.ValueFromIncomingContext(ctx, hostpb.GroupKey)
	if len(named) == 0 {
		return false, nil
	}
	want, err := strconv.ParseUint(named[0], 16, 64)
	switch {
	case err != nil || len(named) > 1:
		return false, status.Errorf(codes.InvalidArgument,
			"metadata %s %.100q: expected one hexadecimal group ID", hostpb.GroupKey, named)
	case m.replicaOrNil() == nil:
		return false, &outcome{fmt.Errorf("%w: %q has no group yet", ErrNoLeader, m.cfg.ID), false}
	case want == m.identity.Cluster:
		return false, nil
	}
	return slices.Contains(m.state.Members().RestoredFrom, want), &outcome{
		fmt.Errorf("%w: %q at %s is in group %x, not %x", errOtherGroup, m.cfg.ID, m.cfg.Address,
			m.identity.Cluster, want), false}
}

func (m *Member) checkGroupOfCall(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	restored, err := m.checkGroup(ctx)
	if err == nil {
		return handle(ctx, req)
	}
	if errors.Is(err, errOtherGroup) {
		trailer := metadata.Pairs(hostpb.GroupKey, strconv.FormatUint(m.identity.Cluster, 16))
		if restored {
			trailer.Set(hostpb.RestoredKey, "true")
		}
		_ = grpc.SetTrailer(ctx, trailer)
	}
	return nil, err
}

// checkGroupOfStream admits the clients of a restored group, because a stream is not retried
// and has no session.
func (m *Member) checkGroupOfStream(
	srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	if restored, err := m.checkGroup(stream.Context()); err != nil && !restored {
		return err
	}
	return handle(srv, stream)
}
