package maintenance

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// FormerEtcd describes the older etcd release whose rules the cluster keeps.
type FormerEtcd interface {
	// SnapshotVersions returns the versions of that release, if a snapshot must have them.
	SnapshotVersions() (cluster, storage string, ok bool)
	// SnapshotRelease returns the value of etcdsnap.Features.EtcdRelease.
	SnapshotRelease() string
}

// Snapshots streams backups to clients. Its methods are safe for concurrent use.
type Snapshots struct {
	Local     *local.Member
	Auth      *request.Guard
	Admission *admission.Cluster
	Store     Store
	// Supported is the etcd version of a snapshot, unless FormerEtcd keeps an older one.
	Supported store.Version
	// FormerEtcd may be nil.
	FormerEtcd FormerEtcd
	// Revocations is member.Hooks.RevocationLists.
	Revocations func() [][]byte
	// Hosted, if set, returns the service of another cluster on the machine, or nil. authorize
	// decides whether a client of this cluster, who may have been authenticated as its
	// administrator, may read that cluster's data.
	Hosted func(cluster uint64) (member *Snapshots, authorize func(authenticated bool) error)
}

// Snapshot streams a consistent copy of this member's database in etcd's snapshot format, followed
// by its SHA-256. It does not block writes and creates no temporary files. It waits while too
// many downloads are in progress; see admission.Cluster.BeginDownload.
// send must not retain a response's Blob.
func (s *Snapshots) Snapshot(
	ctx context.Context, send func(*pb.SnapshotResponse) error,
) (err error) {
	var arguments []any
	logical := metadata.ValueFromIncomingContext(ctx, rpcext.SnapshotClusterKey)
	if len(logical) > 0 {
		arguments = []any{"cluster", logical[0]}
	}
	end, err := s.Auth.Audit.Begin(ctx, "Snapshot", arguments...)
	if err != nil {
		return err
	}
	defer end(&err)
	access := s.Auth.NewStreamAccess(ctx)
	if err := access.Allow((*auth.State).RequireAdmin); err != nil {
		return err
	}
	download, err := s.Admission.BeginDownload(ctx)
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
func (s *Snapshots) ownSnapshot(ctx context.Context, send snapshotSender) error {
	// The wait precedes the export, which pins files on disk.
	memory, inBatches, err := s.reserveMemory(ctx)
	if err != nil {
		return err
	}
	defer memory.End()
	unconfirmed := s.Local.Status().Unconfirmed // first, because the number only falls
	marked := func(piece *pb.SnapshotResponse) error {
		rpcext.SetUnconfirmed(piece, unconfirmed)
		return send(piece)
	}
	view, err := s.Store.Export()
	if err != nil {
		return err
	}
	// A database from before this member was added is empty or incomplete, not merely stale.
	if !view.Position().Config.Contains(s.Local.ID()) {
		return errors.Join(local.ErrJoining, view.Close())
	}
	return errors.Join(s.sendSnapshot(ctx, view, inBatches, marked), view.Close())
}

const (
	// snapshotBufferBytes estimates the buffers of a download that do not depend on the values.
	snapshotBufferBytes = 3 << 19
	// snapshotValueCopies counts the copies of a value: as stored, expanded and encoded.
	snapshotValueCopies = 3
	// A download reads in batches if that takes at most 1/batchesShare of the response budget.
	batchesShare = 4
)

// reserveMemory waits for the memory of a download. Reading several batches of revisions at once is
// faster than reading one revision at a time, but takes too much of a small budget.
func (s *Snapshots) reserveMemory(
	ctx context.Context,
) (memory *budget.Stream, inBatches bool, err error) {
	responses := s.Admission.Budgets.Responses
	// The call's own reservation would not do, because a call from a peer has none.
	reservation := responses.NewReservationFor(auth.CallerFrom(ctx).Client.Host(), 1)
	valueBytes := snapshotValueCopies * int64(s.Local.MaxRequestBytes())
	readingBytes := store.EncodeChangesBytes(valueBytes)
	inBatches = readingBytes <= responses.Limit()/batchesShare
	if !inBatches {
		readingBytes = valueBytes
	}
	memory, err = reservation.BeginStream(ctx, snapshotBufferBytes+readingBytes)
	return memory, inBatches, err
}

func (s *Snapshots) sendSnapshot(
	ctx context.Context, view *store.Export, inBatches bool, send snapshotSender,
) error {
	started := time.Now()
	state := restore.SnapshotState(ctx, view, s.Supported.MajorMinor().String(),
		local.StorageVersion)
	if !inBatches {
		state.Batches, state.SizeBatches = nil, nil
	}
	state.Features.Cluster = s.Local.ClusterID()
	if s.FormerEtcd != nil {
		state.Features.EtcdRelease = s.FormerEtcd.SnapshotRelease()
		if cluster, storage, kept := s.FormerEtcd.SnapshotVersions(); kept {
			state.ClusterVersion, state.StorageVersion = cluster, storage
		}
	}
	if s.Revocations != nil { // they include the replicated ones, and need no quorum
		state.Features.Revocations = s.Revocations()
	}
	if w := s.Local.MemberTable().Witness; w != nil && w.ID != 0 {
		state.Features.Witness = &etcdsnap.Witness{ID: uint64(w.ID)}
		if !s.Local.Policy.HidesMachine {
			state.Features.Witness.Location = w.Location
		}
	}
	w, err := etcdsnap.Prepare(state)
	if err != nil {
		return err
	}
	log := s.Local.Logger.With("index", view.Position().Index, "size-bytes", w.SizeBytes())
	log.Info("sending database snapshot to client")
	err = w.Stream(func(piece []byte, remainingBytes int64) error {
		return send(&pb.SnapshotResponse{
			Blob: piece, RemainingBytes: uint64(remainingBytes), Version: state.StorageVersion,
		})
	})
	if err != nil {
		log.Warn("failed to send database snapshot to client", "error", err)
		return err
	}
	log.Info("saved snapshot", "took", time.Since(started).String())
	s.Local.Observer.SnapshotSent(time.Since(started))
	return nil
}
