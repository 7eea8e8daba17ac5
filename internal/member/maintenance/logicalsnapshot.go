package maintenance

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/replica/group"
)

// An operator's certificate need not be valid in any logical cluster, so a backup of all of them
// goes through the root. The member that serves the request fetches each snapshot from a machine
// that hosts the cluster.

const backupService = "kvorum.server.v1.Backup"

// hostedRequest requests the snapshot of a logical cluster from a machine.
type hostedRequest struct {
	Cluster uint64
	Stale   bool
	// Authenticated is set if the client has proven to be an administrator of the root.
	Authenticated bool
}

type snapshotSender = func(*pb.SnapshotResponse) error

// logicalSnapshot streams a logical cluster from the first machine that can deliver it.
func (s *Snapshots) logicalSnapshot(ctx context.Context, id string, send snapshotSender) error {
	cluster, err := strconv.ParseUint(id, 16, 64)
	if err != nil || s.Hosted == nil {
		return status.Errorf(codes.InvalidArgument, "%.20q is not a logical cluster here", id)
	}
	req := hostedRequest{
		Cluster: cluster, Authenticated: s.Auth.IsAdmin(ctx),
		Stale: len(metadata.ValueFromIncomingContext(ctx, rpcext.SnapshotStaleKey)) > 0,
	}
	begun := false
	relay := func(piece *pb.SnapshotResponse) error {
		begun, piece.Header = true, &pb.ResponseHeader{ClusterId: cluster}
		return send(piece)
	}
	err = s.hostedSnapshot(ctx, req, relay)
	for _, m := range s.Local.Members() {
		if begun || status.Code(err) == codes.PermissionDenied {
			break
		}
		if m.ID == s.Local.ID() || !s.Local.Connected(m.ID) {
			continue
		}
		if next := s.fetchSnapshot(ctx, m.ID, req, relay); status.Code(next) != codes.NotFound {
			err = next
		}
	}
	return err
}

// hostedSnapshot streams this machine's copy of a logical cluster.
func (s *Snapshots) hostedSnapshot(
	ctx context.Context, req hostedRequest, send snapshotSender,
) error {
	var member *Snapshots
	var authorize func(bool) error
	if s.Hosted != nil {
		member, authorize = s.Hosted(req.Cluster)
	}
	if member == nil {
		return status.Error(codes.NotFound, "no reachable machine runs the logical cluster")
	}
	if !req.Stale && (!member.Local.HasLeader() || member.Local.Barrier(ctx) != nil) {
		return status.Error(codes.FailedPrecondition, "the logical cluster has no quorum")
	}
	if err := authorize(req.Authenticated); err != nil {
		return err
	}
	return member.ownSnapshot(ctx, send)
}

func (s *Snapshots) fetchSnapshot(
	ctx context.Context, from group.MemberID, req hostedRequest, send snapshotSender,
) error {
	conn, err := s.Local.Conn(from)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true},
		"/"+backupService+"/Snapshot")
	if err != nil {
		return err
	}
	query, _ := json.Marshal(req) // a number and booleans
	for err = stream.SendMsg(wrapperspb.Bytes(query)); err == nil; {
		piece := new(pb.SnapshotResponse)
		if err = stream.RecvMsg(piece); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = send(piece)
		}
	}
	return err
}

// Register adds the method that serves fetchSnapshot to the peer port.
func (s *Snapshots) Register(mux *peerrpc.Mux) {
	peerrpc.HandleStream(mux, backupService, "Snapshot", func(stream grpc.ServerStream) error {
		var query wrapperspb.BytesValue
		var req hostedRequest
		if err := stream.RecvMsg(&query); err != nil {
			return err
		}
		if err := json.Unmarshal(query.Value, &req); err != nil {
			return err
		}
		return s.hostedSnapshot(stream.Context(), req, func(piece *pb.SnapshotResponse) error {
			return stream.SendMsg(piece)
		})
	})
}
