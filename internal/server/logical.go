package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Logical makes a member part of a logical cluster; see package logical.
type Logical struct {
	// ID and Name identify the cluster.
	ID   uint64
	Name string
	// Port and Dial replace Config.PeerListeners and Config.PeerDialer.
	Port *transport.SharedPort
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Space replaces the quota and the auto-compaction of Config.Tuning, and may change. A change
	// must be followed by a signal on SpaceChanged.
	Space        func() Space
	SpaceChanged <-chan struct{}
	// Rehearsal reports whether the root was restored as a rehearsal.
	Rehearsal func() bool
	// RestoreSlot is archiver.Config.RestoreSlot, and is shared by all clusters of the machine.
	RestoreSlot chan struct{}
	// Autopilot replaces Config.Autopilot, and may change.
	Autopilot func() autopilot.Scope
	// WitnessPath is the machine's --witness, which is an alternative path to the record.
	WitnessPath string
	// CheckOpen can reject that authentication is disabled.
	CheckOpen func(context.Context) error
	// StoreFS wraps the file system of the database.
	StoreFS func(vfs.FS) vfs.FS
}

// logical returns Config.Logical, or the zero value.
func (s *Server) logical() *Logical { return cmp.Or(s.cfg.Logical, new(Logical)) }

// LogicalName returns the name of the member's logical cluster, or "".
func (s *Server) LogicalName() string { return s.logical().Name }

// logicalSampleInterval replaces pingInterval in a logical cluster. A machine can have hundreds of
// them, and the root's member samples the same disk and network.
const logicalSampleInterval = time.Minute

// goSampling runs a periodic measurement of the machine.
func (s *Server) goSampling(tasks *supervisor.Supervisor, task supervisor.Task) {
	var last time.Time
	tasks.GoEvery(pingInterval, func(ctx context.Context) {
		if s.cfg.Logical == nil || time.Since(last) >= logicalSampleInterval {
			last = time.Now()
			task(ctx)
		}
	})
}

// AuthDisable disables authentication, unless Logical.CheckOpen rejects that.
func (s *Server) AuthDisable(
	ctx context.Context, req *pb.AuthDisableRequest,
) (*pb.AuthDisableResponse, error) {
	if l := s.cfg.Logical; l != nil {
		if err := s.RequireAdmin(ctx); err != nil {
			return nil, err
		}
		if refusal := l.CheckOpen(ctx); refusal != nil {
			end, err := s.beginAdmin(ctx, "AuthDisable")
			if err == nil {
				end(&refusal)
			}
			return nil, cmp.Or(err, refusal)
		}
	}
	return s.Accounts.AuthDisable(ctx, req)
}

// Withheld replaces a text that could show the machine's paths or resources to a tenant.
const Withheld = "the operator of the root has the details"

// forClients returns the facts that the member's own clients may see.
func (s *Server) forClients(m health.Member) health.Member {
	if s.cfg.Logical == nil {
		return m
	}
	withhold := func(texts ...*string) {
		for _, text := range texts {
			if *text != "" {
				*text = Withheld
			}
		}
	}
	for i := range m.Observed {
		o := &m.Observed[i]
		if isAlarm := o.Subject != ""; !isAlarm && o.Code != health.QuotaLow &&
			o.Code != health.PrefixQuota {
			withhold(&o.Detail)
		}
	}
	if m.Archive != nil {
		withhold(&m.Archive.Problem)
	}
	if w := m.Witness; w != nil {
		w.Location = "the root's witness location"
		withhold(&w.Problem, &w.Note)
	}
	return m
}

// hideMachine removes from a view what a tenant may not see.
func (s *Server) hideMachine(v MemberView) MemberView {
	if s.cfg.Logical != nil {
		v.DataDir, v.Disk.FreeBytes, v.Disk.TotalBytes = "", 0, 0
		if v.Archive != nil && v.Archive.Problem != "" {
			v.Archive.Problem = Withheld
		}
	}
	return v
}

// ErrManaged is returned for a client's request to change the members or the witness of a logical
// cluster. It would let a tenant make the machine connect to any address, or write to any path.
var ErrManaged = errors.New("the members of a logical cluster are managed by its root: run " +
	"\"kvorum cluster move\" there")

// beginMemberChange is beginAdmin for an operation that changes the members or the witness.
func (s *Server) beginMemberChange(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	if end, err = s.beginAdmin(ctx, operation, arguments...); err == nil && s.cfg.Logical != nil {
		err = ErrManaged
		end(&err)
	}
	return end, err
}

// checkRemoval applies Config.CheckRemoval.
func (s *Server) checkRemoval(ctx context.Context, m store.Member) error {
	if s.cfg.CheckRemoval == nil {
		return nil
	}
	return s.cfg.CheckRemoval(ctx, m.Name, m.ID == s.id || (internals{s}).Connected(m.ID))
}

// Unchecked is a member as the process that runs it sees it. Except for BeginAdmin, the methods
// that it adds to Server perform no authorization.
type Unchecked struct{ internals }

// ArchiveCatchUp is archiver.Archiver.CatchUp for the applied entries.
func (m Unchecked) ArchiveCatchUp(ctx context.Context) bool {
	return m.archiver.CatchUp(ctx, m.store.Position().Index)
}

// ArchivedIndex returns the last entry that this member knows to be restorable, or 0.
func (m Unchecked) ArchivedIndex() group.Index {
	if s := m.archiver.Status(); s != nil {
		return s.Latest().Index
	}
	return 0
}

// Unchecked returns the member with those methods.
func (s *Server) Unchecked() Unchecked { return Unchecked{internals{s}} }

// BeginAdmin authorizes and audits an administrative request that requires a feature level. Unless
// it returns an error, the caller must defer end with the address of its own error.
func (m Unchecked) BeginAdmin(
	ctx context.Context, level uint64, operation string, arguments ...any,
) (end func(*error), err error) {
	if err := m.requireFeatureLevel(ctx, level); err != nil {
		return nil, err
	}
	return m.beginAdmin(ctx, operation, arguments...)
}

// Barrier waits until the store has every write that was acknowledged before the call.
func (m Unchecked) Barrier(ctx context.Context) error { return m.barrier(ctx, false) }

// ChangeCatalog replicates a change of the catalog of logical clusters.
func (m Unchecked) ChangeCatalog(ctx context.Context, c command.CatalogChange) error {
	if m.FeatureLevel() < command.CatalogLevel { // an older release would apply it differently
		return ErrFeatureLevel
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Catalog: &c})
	return m.Propose(ctx, req)
}

// Report is like CollectReports for one member.
func (m Unchecked) Report(
	ctx context.Context, from group.MemberID, kind, query string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return m.Call(ctx, from, kind, query)
}

// Call is like Report, for a Reporter that waits for a quorum.
func (m Unchecked) Call(
	ctx context.Context, from group.MemberID, kind, query string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*m.RequestTimeout())
	defer cancel()
	return m.fetchReport(ctx, from, wrapperspb.Bytes([]byte(kind+"?"+query)))
}

// ConnectedSince returns when the connection to a peer was established, or the zero time.
func (m Unchecked) ConnectedSince(id group.MemberID) time.Time {
	return cluster{m.Server}.ConnectedSince(id)
}

// CaughtUp reports whether a member keeps up with the leader.
func (m Unchecked) CaughtUp(ctx context.Context, id group.MemberID) bool {
	leader, all, err := m.Progress(ctx)
	return err == nil && core.CaughtUp(all, leader, id)
}

// ElectionTimeout returns the minimum time before followers replace an unresponsive leader.
func (m Unchecked) ElectionTimeout() time.Duration { return m.cfg.electionTimeout() }

// Witness returns the controller of the cluster's witness.
func (m Unchecked) Witness() *witnessctl.Controller { return m.witness.Controller }

// HashPassword returns the hash that UserAdd would store.
func (m Unchecked) HashPassword(ctx context.Context, password string) ([]byte, error) {
	return m.authorizer.HashPassword(ctx, password)
}

// LearnAddress makes the member try a peer URL before those in its member table.
func (m Unchecked) LearnAddress(id group.MemberID, peerURL string) {
	m.book.book.Learn(id, peerURL)
}
