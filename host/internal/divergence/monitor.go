package divergence

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// checkInterval is how often the leader checks whether a checkpoint is due.
	checkInterval = 500 * time.Millisecond
	// conflictGrace is how long voters that differ keep serving while the reports that could form a
	// majority are missing.
	conflictGrace = 3 * time.Second
	// lastCheckpointTimeout limits how long Settle waits for a checkpoint.
	lastCheckpointTimeout = 300 * time.Millisecond
	// divergedFile marks the data directory of a member that has diverged.
	divergedFile = "DIVERGED"
)

// State is the part of a hoststate.State that a Monitor uses.
type State interface {
	Checkpoint() *hoststate.Checkpoint
	CheckpointDue() bool
	CheckpointBegun() <-chan struct{}
	HashAt(*hoststate.Checkpoint) uint64
	Locate(*hoststate.Divergence)
	Halt(error) error
	HaltError() error
	CheckServing() error
}

// Config has the settings and the operations of the member that a Monitor uses.
type Config struct {
	Self     group.MemberID
	Skip     bool // host.Config.SkipDivergenceCheck
	FS       vfs.FS
	Dir      string // the member's data directory
	State    State
	Position func() group.Position
	IsLeader func() bool
	// Changed returns a channel that is closed when the member has applied more entries.
	Changed func() <-chan struct{}
	// Propose replicates a command, with a timeout, and returns its index.
	Propose func(context.Context, []byte) (group.Index, error)
	Logger  *slog.Logger
}

// Monitor runs the checkpoints of one member. It is safe for concurrent use after CheckMarker.
type Monitor struct {
	cfg      Config
	conflict atomic.Pointer[hoststate.Divergence] // set while no majority of the voters agrees
}

// NewMonitor returns the monitor of a state that has just been opened.
func NewMonitor(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Run begins checkpoints while this member is the leader, and reports this member's hash
// at each checkpoint. An idle group proposes nothing. A proposal that fails is repeated at the next
// check.
func (m *Monitor) Run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var (
		differing group.Index // the latest checkpoint at which the voters differed
		since     time.Time
		conflict  bool
	)
	for {
		select {
		case <-ticker.C:
			if m.checkpointDue() {
				_, _ = m.cfg.Propose(ctx, hoststate.CheckpointCommand())
			}
		case <-m.cfg.State.CheckpointBegun():
		case <-ctx.Done():
			return
		}
		c := m.cfg.State.Checkpoint()
		if now := c != nil && c.Conflict && !m.cfg.Skip; now != conflict {
			conflict = now
			m.reportConflict(c, conflict)
		}
		config := m.cfg.Position().Config
		if c == nil || !config.IsVoter(m.cfg.Self) {
			continue
		}
		t := c.Tally(config.Voters)
		if t.Differ && differing != c.Index {
			differing, since = c.Index, time.Now()
		}
		overdue := t.Differ && !c.Conflict && time.Since(since) >= conflictGrace
		// The hash changes if a snapshot replaces the state, and the tally if the voters change.
		hash, reported := c.Reports[m.cfg.Self]
		own := m.cfg.State.HashAt(c)
		if !reported || hash != own || overdue || t.Settled || c.Conflict && !t.Differ {
			_, _ = m.cfg.Propose(ctx, hoststate.ReportCommand(c, m.cfg.Self, own, overdue))
		}
	}
}

// reportConflict records that the voters have begun, or ceased, to differ without a majority.
func (m *Monitor) reportConflict(c *hoststate.Checkpoint, conflict bool) {
	if !conflict {
		m.conflict.Store(nil)
		m.cfg.Logger.Info("state divergence resolved; a majority of the voters agrees")
		return
	}
	d := &hoststate.Divergence{Checkpoint: c}
	m.conflict.Store(d)
	m.cfg.State.Locate(d)
	m.cfg.Logger.Error("stopped serving reads and writes", "error", m.cfg.State.CheckServing(),
		"cause", d)
}

// Settle tries to settle a checkpoint before the leader stops, so that host.Recall can verify
// the last commands in the archive.
func (m *Monitor) Settle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastCheckpointTimeout)
	defer cancel()
	for begun := false; m.cfg.IsLeader() && ctx.Err() == nil; {
		changed := m.cfg.Changed()
		switch {
		case !begun && m.checkpointDue():
			begun = true
			_, _ = m.cfg.Propose(ctx, hoststate.CheckpointCommand()) // a failure ends the loop
		case m.cfg.State.Checkpoint() == nil:
			return
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// Force begins a checkpoint even if none is due, and waits until it is settled or overdue. It
// requires feature level 1.
func (m *Monitor) Force(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, conflictGrace)
	defer cancel()
	at, err := m.cfg.Propose(ctx, hoststate.CheckpointCommand())
	for err == nil {
		changed := m.cfg.Changed()
		if c := m.cfg.State.Checkpoint(); c == nil || c.Index > at {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Err implements host.Member.Divergence.
func (m *Monitor) Err() error {
	if err := m.cfg.State.HaltError(); errors.Is(err, hoststate.ErrDiverged) {
		return err
	}
	if d := m.conflict.Load(); d != nil {
		return d
	}
	return nil
}

func (m *Monitor) checkpointDue() bool { return m.cfg.State.CheckpointDue() && m.cfg.IsLeader() }
