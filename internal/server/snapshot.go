package server

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// ErrJoining is returned for a backup or a stale read of a member that has no data yet.
var ErrJoining = errors.New("this member has not received the cluster's data yet: use another " +
	"member, or retry when it has joined")

// Snapshot streams a consistent copy of this member's database in etcd's snapshot format, followed
// by its SHA-256. It does not block writes and creates no temporary files. It waits while too
// many downloads are in progress; see admission.Cluster.BeginDownload.
// send must not retain a response's Blob.
func (s *Server) Snapshot(ctx context.Context, send func(*pb.SnapshotResponse) error) (err error) {
	var arguments []any
	logical := metadata.ValueFromIncomingContext(ctx, SnapshotClusterKey)
	if len(logical) > 0 {
		arguments = []any{"cluster", logical[0]}
	}
	end, err := s.audit.Begin(ctx, "Snapshot", arguments...)
	if err != nil {
		return err
	}
	defer end(&err)
	access := s.authorizer.NewStreamAccess(ctx)
	if err := access.Allow((*auth.State).RequireAdmin); err != nil {
		return err
	}
	download, err := s.admission.BeginDownload(ctx)
	if err != nil {
		return err
	}
	defer download.End()
	checked := func(piece *pb.SnapshotResponse) error {
		if err := access.Recheck((*auth.State).RequireAdmin); err != nil {
			return err
		}
		return download.Send(func() error { return send(piece) })
	}
	if len(logical) > 0 {
		return s.logicalSnapshot(ctx, logical[0], checked)
	}
	return s.ownSnapshot(ctx, checked)
}

// ownSnapshot streams this member's database. It performs no authorization.
func (s *Server) ownSnapshot(ctx context.Context, send snapshotSender) error {
	view, err := s.store.Export()
	if err != nil {
		return err
	}
	// A database from before this member was added is empty or incomplete, not merely stale.
	if !view.Position().Config.Contains(s.id) {
		return errors.Join(ErrJoining, view.Close())
	}
	return errors.Join(s.sendSnapshot(ctx, view, send), view.Close())
}

func (s *Server) sendSnapshot(
	ctx context.Context, view *store.Export, send func(*pb.SnapshotResponse) error,
) error {
	started := time.Now()
	cluster, storage, kept := s.migrator.SnapshotVersions()
	if !kept {
		cluster, storage = s.supportedVersion().MajorMinor().String(), storageVersion
	}
	state := etcdmigrate.Snapshot(ctx, view, cluster, storage)
	state.Features.Cluster = s.cluster
	if w := s.store.MemberTable().Witness; w != nil && w.ID != 0 {
		state.Features.Witness = &etcdsnap.Witness{ID: uint64(w.ID)}
		if s.cfg.Logical == nil { // a tenant must not see the operator's storage
			state.Features.Witness.Location = w.Location
		}
	}
	w, err := etcdsnap.Prepare(state)
	if err != nil {
		return err
	}
	log := s.cfg.Logger.With("index", view.Position().Index, "size-bytes", w.SizeBytes())
	log.Info("sending database snapshot to client")
	err = w.Stream(func(piece []byte, remainingBytes int64) error {
		return send(&pb.SnapshotResponse{
			Blob: piece, RemainingBytes: uint64(remainingBytes), Version: storage,
		})
	})
	if err != nil {
		log.Warn("failed to send database snapshot to client", "error", err)
		return err
	}
	log.Info("saved snapshot", "took", time.Since(started).String())
	if s.cfg.Observer != nil {
		s.cfg.Observer.SnapshotSent(time.Since(started))
	}
	return nil
}
