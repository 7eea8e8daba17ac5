package member

import (
	"cmp"
	"io"
	"time"

	"github.com/kvorum/kvorum/internal/feature/shares"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// DefaultWarnApply is the default threshold for logging a slow apply.
const DefaultWarnApply = 100 * time.Millisecond

// openStore opens the database. A member may run without one only on a Raft log of its own.
func (s *Server) openStore(needsDatabase bool) error {
	opts := s.storeOptions()
	opts.LogTruncated = func() group.Index {
		return raftlog.LastTruncated(s.cfg.FS, s.dir.LogPath())
	}
	if opts.OnDamage = s.Integrity.Notify; s.cfg.DecideCorrupt != nil {
		opts.OnCorruptOpen = func(cause error, last group.Configuration) error {
			return s.cfg.DecideCorrupt(cause,
				!needsDatabase && last.Contains(s.Local.ID()) && !last.IsQuorum(s.Local.ID()))
		}
	}
	state, err := store.Open(opts)
	if err == nil {
		s.attachStore(state)
	}
	return err
}

// attachStore connects an open store to the services.
func (s *Server) attachStore(state *store.Store) {
	s.store.Store = state
	s.Watches.Hub = watch.NewHub(state, s.watchOptions())
	observer := storeObserver{s.Watches.Hub, s.Admission}
	if s.shares == nil {
		state.Observe(observer)
	} else {
		s.shares.Open()
		state.Observe(sharesObserver{observer, s.shares})
	}
	state.ObserveTokens(s.Auth.Tokens())
}

func (s *Server) storeOptions() store.Options {
	opts := s.cfg.Store
	opts.FS, opts.Dir, opts.Logger = s.cfg.FS, s.dir.StatePath(), s.cfg.Logger
	if l := s.cfg.Logical; l != nil {
		opts.FS = l.StoreFS(opts.FS)
	} else {
		opts.FS = disk.AwaitingSpace(opts.FS, s.Disk.AwaitSpace)
	}
	opts.OpenTables, opts.Sleep = fdlimit.Tables(), time.Sleep
	limitStore(&opts, s.Admission.Limits())
	opts.Leases, opts.Members, opts.OnIndexBuild = s.Leases.Lessor, s.book.update, growInHugePages
	opts.Pruned, opts.Applied = s.Local.Observer.Pruned, s.Local.Observer.Applied
	opts.PruneUrgently = s.Space.PruneUrgently
	opts.Now, opts.SlowApply = time.Now, s.cfg.Tuning.WarnApply
	opts.SlowApply = cmp.Or(opts.SlowApply, DefaultWarnApply)
	return opts
}

// storeObserver passes the changes of the store to the watch hub.
type storeObserver struct {
	*watch.Hub
	admission *admission.Cluster
}

// Installed also notifies the admission controller.
func (o storeObserver) Installed(revision int64) {
	o.Hub.Installed(revision)
	o.admission.SnapshotInstalled()
}

// sharesObserver also passes the changes of the store to the Kubernetes shares.
type sharesObserver struct {
	storeObserver
	shares *shares.Guard
}

// Resized implements store.SizeObserver.
func (o sharesObserver) Resized(r mvcc.Resize) { o.shares.Resized(r) }

// Installed also notifies the shares.
func (o sharesObserver) Installed(revision int64) {
	o.storeObserver.Installed(revision)
	o.shares.Installed()
}

// timedStore wraps the store to measure flushes and incoming snapshots.
type timedStore struct {
	*store.Store
	local *local.Member
	meter *monitor.Meter
}

// Flush makes the database durable.
func (t *timedStore) Flush() error {
	defer t.took(local.FlushState, time.Now())
	return t.Store.Flush()
}

// Stage receives a snapshot.
func (t *timedStore) Stage(pos group.Position, from io.Reader) error {
	began := time.Now()
	leader := group.MemberID(0)
	if m := t.local.Replica(); m != nil {
		leader = m.Leadership().Leader
	}
	t.meter.Receiving.Store(uint64(leader))
	t.local.Logger.Info("receiving database snapshot", "from", leader.String(),
		"index", pos.Index)
	err := t.Store.Stage(pos, from)
	t.meter.Receiving.Store(0)
	t.took(local.ReceiveState, began)
	t.local.Observer.StateReceived(leader, time.Since(began), err)
	return err
}

// Install replaces the database with the staged snapshot.
func (t *timedStore) Install(pos group.Position) error {
	t.meter.Installing.Store(true)
	defer t.meter.Installing.Store(false)
	defer t.took(local.InstallState, time.Now())
	return t.Store.Install(pos)
}

func (t *timedStore) took(w local.Work, began time.Time) {
	t.local.Observer.Took(w, time.Since(began))
}
