package member

import (
	"cmp"
	"io"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// DefaultWarnApply is the default threshold for logging a slow apply.
const DefaultWarnApply = 100 * time.Millisecond

// openStore opens the database. It calls no service before attachStore.
func (s *Server) openStore(have datadir.Identity, damage *integrity.Notifier) (err error) {
	opts := s.storeOptions()
	opts.LogTruncated = func() group.Index {
		return raftlog.LastTruncated(s.cfg.FS, s.dir.LogPath())
	}
	opts.OnDamage = damage.Notify
	opts.SyncLog = s.syncLog
	if s.cfg.DecideCorrupt != nil {
		// A member may run without a database only on a Raft log of its own.
		needsDatabase := s.cfg.FollowsEtcd || s.cfg.ForceNewCluster ||
			have.ForceNew == datadir.ForceNewStarted
		opts.OnCorruptOpen = func(cause error, last group.Configuration) error {
			return s.cfg.DecideCorrupt(cause,
				!needsDatabase && last.Contains(have.Member) && !last.IsQuorum(have.Member))
		}
	}
	s.store, err = store.Open(opts)
	return err
}

// attachStore lets the store call the services. It precedes the first Apply.
func (s *Server) attachStore() {
	sizes := s.extensions.Sizes
	if sizes != nil { // otherwise the store skips the work for each key
		sizes.Open()
		s.store.ObserveSizes(sizes.Resized)
	}
	s.store.Observe(storeObserver{s.Watches.Hub, s.Admission, sizes})
	s.store.ObserveTokens(s.Auth.Tokens())
	s.store.ObserveLeases(s.Leases.Lessor)
	s.store.ObserveMembers(s.book.update)
	s.store.PruneUrgentlyIf(s.Space.PruneUrgently)
}

// StoreOptions returns Config.Store with the settings that follow from the process.
func (c Config) StoreOptions() store.Options {
	opts := c.Store
	opts.OpenTables, opts.OnIndexBuild = fdlimit.Tables(), growInHugePages
	return opts
}

func (s *Server) storeOptions() store.Options {
	opts := s.cfg.StoreOptions()
	opts.Dir, opts.Logger = s.dir.StatePath(), s.cfg.Logger
	if s.cfg.StoreFS != nil {
		opts.FS = s.cfg.StoreFS(s.cfg.FS)
	} else {
		opts.FS = disk.AwaitingSpace(s.cfg.FS, s.Disk.AwaitSpace)
	}
	limitStore(&opts, s.cfg.Controller.Limits())
	if o := s.cfg.Observer; o != nil {
		opts.Pruned = o.Pruned
		opts.Applied = func(entries int, took time.Duration) {
			s.applies.Add(took)
			o.Applied(entries, took)
		}
	}
	opts.Now, opts.Sleep = time.Now, time.Sleep
	opts.SlowApply = cmp.Or(s.cfg.WarnApply, DefaultWarnApply)
	return opts
}

// storeObserver passes the changes of the store to the watch hub.
type storeObserver struct {
	*watch.Hub
	admission *admission.Cluster
	sizes     SizeObserver // may be nil
}

// Installed also notifies the admission controller and Extensions.Sizes.
func (o storeObserver) Installed(revision int64) {
	o.Hub.Installed(revision)
	o.admission.SnapshotInstalled()
	if o.sizes != nil {
		o.sizes.Installed()
	}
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
