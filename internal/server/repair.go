package server

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/corruptcheck"
	"github.com/kvorum/kvorum/internal/server/integrity"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// RepairKey is the gRPC metadata that makes the Defragment RPC repair the database of a member. Its
// value is that member's ID in hexadecimal. Any member serves the request, because one whose
// database has failed cannot authenticate a client.
//
// The header of the response has the member's ID if it was repaired, and 0 if it needed no repair.
// An older release ignores the metadata, and returns no header.
const RepairKey = "kvorum-repair"

const repairMethod = "Repair"

func (s *Server) newIntegrity() *integrity.Monitor {
	return integrity.New(integrity.Config{
		Automatic:     func() bool { return s.autopilot.Enabled() || s.cfg.Logical != nil },
		ScrubInterval: s.cfg.Tuning.CorruptCheckTime, ElectionTimeout: s.cfg.electionTimeout(),
		Service: corruptcheck.Service, Logger: s.cfg.Logger,
	}, internals{s})
}

// openStore opens the database. A member may run without one only on a Raft log of its own.
func (s *Server) openStore(needsDatabase bool) (err error) {
	opts := s.storeOptions()
	opts.LogTruncated = func() group.Index {
		return raftlog.LastTruncated(s.cfg.FS, s.dir.LogPath())
	}
	if opts.OnDamage = s.integrity.Notify; s.cfg.DecideCorrupt != nil {
		opts.OnCorruptOpen = func(cause error, last group.Configuration) error {
			return s.cfg.DecideCorrupt(cause,
				!needsDatabase && last.Contains(s.id) && !last.IsQuorum(s.id))
		}
	}
	s.store, err = store.Open(opts)
	return err
}

// adviseSalvage completes the error of a corrupt Raft log, whose advice assumes that peers exist.
func adviseSalvage(err error) error {
	if !errors.Is(err, raftlog.ErrDamaged) {
		return err
	}
	return fmt.Errorf(`%w; if this is the only copy, run "kvorum recover --salvage" instead`, err)
}

// Outage returns nil unless the database has failed and another member can serve instead. The
// channel is closed when that has ended.
func (s *Server) Outage() <-chan struct{} { return s.integrity.Outage() }

// repairMember serves a request with RepairKey.
func (s *Server) repairMember(
	ctx context.Context, id string,
) (_ *pb.DefragmentResponse, err error) {
	number, _ := strconv.ParseUint(id, 16, 64) // no member has the ID 0
	end, err := s.beginAdmin(ctx, "MemberRepair", "member", group.MemberID(number))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	target, known := s.lookUp(group.MemberID(number))
	repaired := new(wrapperspb.BoolValue)
	switch {
	case !known:
		return nil, store.ErrMemberNotFound
	case s.migrator.Following():
		return nil, migrator.AfterCutover("a repair")
	case target.ID == s.id:
		repaired, err = s.peerRepair(ctx, nil)
	default:
		var conn grpc.ClientConnInterface
		if conn, err = s.peers.Conn(target.ID); err == nil {
			err = conn.Invoke(ctx, "/"+corruptcheck.Service+"/"+repairMethod, new(emptypb.Empty),
				repaired)
		}
	}
	if err != nil { // another endpoint would have the same result
		return nil, status.Error(codes.FailedPrecondition, status.Convert(err).Message())
	}
	resp := &pb.DefragmentResponse{Header: &pb.ResponseHeader{ClusterId: s.cluster}}
	if repaired.Value {
		resp.Header.MemberId = number
	}
	return resp, nil
}

// peerRepair runs the repair as a task, so that it outlives the request but not the member.
func (s *Server) peerRepair(ctx context.Context, _ *emptypb.Empty) (*wrapperspb.BoolValue, error) {
	var source string
	done := make(chan error, 1)
	if s.replica.Load() == nil || !s.tasks.TryGo(func(ctx context.Context) {
		var err error
		source, err = s.integrity.Repair(ctx)
		done <- err
	}) {
		return nil, replica.ErrStopped
	}
	select {
	case err := <-done:
		return wrapperspb.Bool(source != ""), err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (s *Server) peerCondition(context.Context, *emptypb.Empty) (*wrapperspb.UInt32Value, error) {
	return s.integrity.HandleCondition(), nil
}

func (s *Server) peerDatabase(_ any, stream grpc.ServerStream) error {
	select {
	case <-s.tasks.Started():
		return s.integrity.SendDatabase(stream)
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
}

func (m internals) CheckDirectory() error { return m.checkFiles() }

func (m internals) RecheckWatches() { m.hub.PermissionsChanged() }

func (m internals) Damage() error { return m.integrity.Damage() }

func (m internals) SnapshotPacer() func() int64 {
	m.estimateSnapshot()
	return func() int64 { return m.snapshotRate(1) }
}
