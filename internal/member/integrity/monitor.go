package integrity

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Member holds the operations that a Monitor uses. They must be safe for concurrent use.
type Member struct {
	Local
	Store Store
	// CheckDirectory returns an error if the data directory as a whole is lost.
	CheckDirectory func() error
	// RecheckWatches ends the watches of a database that has failed.
	RecheckWatches func()
	// SnapshotPacer returns a function that reports the bytes per second for a new transfer.
	SnapshotPacer func() func() int64
}

// Local is the part of local.Member that a Monitor uses.
type Local interface {
	ID() group.MemberID
	// Replica returns nil while the member follows an etcd leader.
	Replica() *replica.Member
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
}

// Store is the part of store.Store that a Monitor uses.
type Store interface {
	AlarmActive(kind pb.AlarmType, member group.MemberID) bool
	Damage() store.Damage
	Failure() error
	KeptDatabases() (paths []string, err error)
	Members() []store.Member
	Position() group.Position
	Recheck(repair func(group.Position, io.Reader) error) error
	Scrub(pace func(bytes int) error) error
	View() (group.View, error)
}

// Config configures a Monitor.
type Config struct {
	// Automatic reports whether a corrupt database is repaired without a request.
	Automatic func() bool
	// Unrepairable is set for an embedded member, whose program has no other member to use and may
	// have no operator. A database that is out of service is then repaired without a request. If it
	// has failed, and repairs keep failing, Unrepairable is called once, on a new goroutine.
	Unrepairable func(error)
	// ScrubInterval, if positive, shortens the interval between scrubs.
	ScrubInterval   time.Duration
	ElectionTimeout time.Duration
	Notifier        *Notifier
	Logger          *slog.Logger
}

// Monitor watches the files of one member. Its methods are safe for concurrent use.
type Monitor struct {
	cfg    Config
	member Member

	*Notifier
	repairing chan struct{} // holds a token during a repair

	scrubbed  atomic.Pointer[time.Time] // the end of the last complete scrub
	logDamage atomic.Pointer[error]
	// hasIntactPeer is set if the clients of this corrupt member have an alternative.
	hasIntactPeer atomic.Bool
	progress      atomic.Pointer[string]        // of the current or the failed repair
	outage        atomic.Pointer[chan struct{}] // written only by runReports
}

// New returns the Monitor of a member that may not be open yet.
func New(cfg Config, member Member) *Monitor {
	return &Monitor{
		cfg: cfg, member: member, Notifier: cfg.Notifier, repairing: make(chan struct{}, 1),
	}
}

// Start is the Monitor's supervisor.Component.
func (m *Monitor) Start(tasks *supervisor.Supervisor) {
	m.Notify() // the database may have failed to open
	tasks.Go(m.runScrubs)
	tasks.Go(m.runLogRechecks)
	tasks.Go(m.runReports)
	tasks.GoAfterCutover(m.runRepairs)
}

// Damage returns the known corruption of the database or else of the Raft log, or nil.
func (m *Monitor) Damage() error {
	return cmp.Or(m.member.Store.Damage().Err, m.LogDamage())
}

// LogDamage returns the known corruption of the Raft log, or nil.
func (m *Monitor) LogDamage() error { return valueOf(&m.logDamage) }

// Scrubbed returns when a scrub last verified all files, or zero if none has since the start.
func (m *Monitor) Scrubbed() time.Time { return valueOf(&m.scrubbed) }

// Unfit reports whether clients should use another member. The last copy stays in service for as
// long as it can serve any key.
func (m *Monitor) Unfit() bool {
	state := m.member.Store
	return state.Failure() != nil || m.hasIntactPeer.Load() && state.Damage().Encountered
}

// Outage returns nil unless the database has failed and another voter can serve instead. The
// channel is closed when that has ended. The clients of the last copy get an error instead.
func (m *Monitor) Outage() <-chan struct{} {
	if ended := m.outage.Load(); ended != nil && m.member.Store.Failure() != nil {
		return *ended
	}
	return nil
}

func (m *Monitor) setOutage(active bool) {
	if active {
		m.outage.CompareAndSwap(nil, new(make(chan struct{})))
	} else if ended := m.outage.Swap(nil); ended != nil {
		close(*ended)
	}
}

// Observe returns the known corruption. It does not block.
func (m *Monitor) Observe() (all []health.Observation) {
	if d := m.member.Store.Damage(); d.Err != nil {
		if errors.Is(d.Err, mvcc.ErrMalformed) { // the details may include a key
			d.Err = mvcc.ErrMalformed
		}
		o := health.Observation{
			Code: health.DatabaseCorrupt, Detail: textutil.OneLine(d.Err.Error()),
		}
		if m.Unfit() {
			o.Code = health.DatabaseUnreadable
		}
		if progress := valueOf(&m.progress); progress != "" {
			o.Detail += " (" + progress + ")"
		}
		all = append(all, o)
	}
	if err := m.LogDamage(); err != nil {
		all = append(all, health.Observation{Code: health.LogCorrupt, Detail: err.Error()})
	}
	return all
}

// runReports logs corruption, and keeps leadership away from this member while it lasts.
func (m *Monitor) runReports(ctx context.Context) {
	for wait.On(ctx, m.reportDue) {
		logged, failed := "", false
		for cause := m.Damage(); cause != nil && ctx.Err() == nil; cause = m.Damage() {
			if cause.Error() != logged {
				logged = cause.Error()
				m.cfg.Logger.Error("found corruption on disk", "error", cause, "hint",
					`see "kvorum status"; if this is the last copy and a restart does not repair `+
						`it, see "kvorum recover --salvage"`)
			}
			was := failed
			failed = m.member.Store.Failure() != nil
			if failed && !was {
				m.cfg.Logger.Error("the database has failed; rejecting requests until a repair")
				m.member.RecheckWatches()
			}
			m.handOver(ctx)
			wait.For(ctx, m.cfg.ElectionTimeout/2)
		}
		m.hasIntactPeer.Store(false)
		m.progress.Store(nil)
		m.setOutage(false)
	}
}

// handOver looks for a voter without corruption, and transfers leadership to it if this member is
// the leader. A leader that cannot serve at all also accepts a voter that still can.
func (m *Monitor) handOver(ctx context.Context) {
	r := m.member.Replica()
	if r == nil {
		return
	}
	to, state := m.bestVoter(ctx)
	m.hasIntactPeer.Store(state == intact)
	m.setOutage(state > unusable)
	if state <= m.condition() || r.Leadership().Role != replica.Leader {
		return
	}
	m.cfg.Logger.Warn("this member's files are corrupt; transferring leadership", "to", to.String())
	ctx, cancel := context.WithTimeout(ctx, m.cfg.ElectionTimeout)
	defer cancel()
	if err := r.TransferLeadership(ctx, to); err != nil {
		m.cfg.Logger.Warn("failed to transfer leadership; retrying", "error", err)
	}
}

func valueOf[T any](p *atomic.Pointer[T]) T { return *cmp.Or(p.Load(), new(T)) }

// Notifier wakes the tasks of a Monitor. It is separate because the store can report corruption
// while it opens, and a Monitor needs an open store.
type Notifier struct{ reportDue, repairDue, logRecheckDue chan struct{} }

// NewNotifier returns a Notifier for one Monitor.
func NewNotifier() *Notifier {
	return &Notifier{make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)}
}

// Notify implements store.Options.OnDamage.
func (n *Notifier) Notify() {
	for _, due := range []chan struct{}{n.reportDue, n.repairDue, n.logRecheckDue} {
		wait.Signal(due)
	}
}
