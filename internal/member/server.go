package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/member/leases"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrRemoved is the stop reason of a member that was removed from its cluster. Open also returns it
// for such a member. See Server.Err.
var ErrRemoved = replica.ErrRemoved

// ErrWiped is the stop reason of a member whose data directory is not the one registered with the
// cluster.
var ErrWiped = replica.ErrWiped

// ErrNeedsRepair is the stop reason of a member that has stopped in order to be replaced.
var ErrNeedsRepair = errors.New("the member's data is unusable")

// ErrOutdated is like ErrNeedsRepair, and wraps it, for a data directory that is not corrupt.
var ErrOutdated = fmt.Errorf("%w", ErrNeedsRepair)

// Server is a running member. Its fields do not change after Open, and its methods are safe for
// concurrent use.
type Server struct {
	// The core, which all services use.
	Local    *local.Member
	Auth     *request.Guard
	Requests *request.Pipeline

	// The services, which the APIs call; see services.go.
	Accounts    *access.Accounts
	Keys        *keys.Service
	Watches     *keys.Watches
	Leases      *leases.Service
	Cluster     *members.Service
	Maintenance *maintenance.Service
	Snapshots   *maintenance.Snapshots
	Monitor     *monitor.Service

	// The components, which work in the background; see components.go.
	Admission  *admission.Cluster
	Disk       *space.Disk
	Integrity  *integrity.Monitor
	Reports    *peerrpc.Reports
	Space      *space.Manager
	handshaker *handshake.Handshaker
	preference *members.PreferenceAgent
	upgrade    *upgrade.Coordinator
	tasks      *supervisor.Supervisor

	extensions Extensions

	cfg   Config
	since time.Time // start time
	dir   *datadir.Dir
	store *store.Store
	book  addressBook
	pacer snapshotPacer
	// applies is filled by the store, and read by the monitor.
	applies monitor.Stopwatch

	// logOwner is the replica, for the store, whose goroutines start before Local is set.
	logOwner atomic.Pointer[replica.Member]

	newPeerURLs []string // new peer URLs to announce, or nil
	// accessUnconfirmed is set if an unconfirmed entry may change users or permissions.
	accessUnconfirmed atomic.Bool

	ended  chan struct{} // closed once the member has stopped and recorded a removal
	once   sync.Once
	closed error
}

// State is the part of store.Store that the process of a member may read without authorization.
type State interface {
	Applied() (group.Index, int64)
	Auth() *auth.State
	Catalog() store.Catalog
	Counts() mvcc.Counts
	Position() group.Position
	Revision() int64
	SizeBytes() int64
}

// State returns the member's replicated state.
func (s *Server) State() State { return s.store }

// PlanDir returns the directory for the console's unfinished undos, which may not exist.
func (s *Server) PlanDir() (vfs.FS, string) {
	fs := s.cfg.FS
	return fs, fs.PathJoin(datadir.Home(fs, s.cfg.DataDir), datadir.PlansDir)
}

// Ready is closed once the member serves clients; see local.Member.Ready.
func (s *Server) Ready() <-chan struct{} { return s.Local.Ready() }

// Done is closed when the member has stopped, because of Close or a failure. Err returns the
// reason.
func (s *Server) Done() <-chan struct{} { return s.ended }

// Err returns the error that stopped the member. It is nil while the member runs and after Close.
func (s *Server) Err() error { return s.Local.Err() }

// runStopWatcher waits for the replica to stop. If the member was removed, it records that in the
// data directory.
func (s *Server) runStopWatcher(context.Context) {
	defer close(s.ended)
	<-s.Local.Done()
	if err := s.Err(); !errors.Is(err, ErrRemoved) {
		return
	}
	err := s.dir.Update(func(id *datadir.Identity) { id.Removed = true })
	if err != nil {
		s.cfg.Logger.Warn("failed to record this member's removal in the data directory",
			"error", err)
	}
	s.cfg.Logger.Info("this member was removed from the cluster; stopping",
		"member-id", s.Local.ID().String())
}

// ReleaseCaches frees the value cache. It is called when the member has been idle for a while.
func (s *Server) ReleaseCaches() { s.store.DropValueCache() }

// BeginShutdown is the first step of a graceful shutdown; see replica.Member.BeginShutdown.
func (s *Server) BeginShutdown() {
	s.Monitor.Inspector.SetStopping(true)
	if r := s.Local.Replica(); r != nil {
		r.BeginShutdown()
	}
}

// Close stops the member and unlocks the data directory. Requests in flight fail with
// replica.ErrStopped or with an unknown outcome.
func (s *Server) Close() error {
	s.once.Do(func() {
		s.BeginShutdown()
		s.Leases.Lessor.AwaitHandover()
		err := s.tasks.Stop(s.Local.Close)
		s.closed = errors.Join(err, s.store.AfterClose(s.dir.Close))
	})
	return s.closed
}
