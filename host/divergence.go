package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/durable"
)

const (
	// checkInterval is how often the leader checks whether a checkpoint or an upgrade is due.
	checkInterval = 500 * time.Millisecond
	// conflictGrace is how long voters that differ keep serving while the reports that could form a
	// majority are missing.
	conflictGrace = 3 * time.Second
	// lastCheckpointTimeout limits how long Close waits for a checkpoint.
	lastCheckpointTimeout = 300 * time.Millisecond
	// divergedFile marks the data directory of a member that has diverged.
	divergedFile = "DIVERGED"
)

// runCheckpoints begins checkpoints while this member is the leader, and reports this member's hash
// at each checkpoint. An idle group proposes nothing.
func (m *Member) runCheckpoints() {
	l := m.state.records()
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var (
		differing Index // the latest checkpoint at which the voters differed
		since     time.Time
		conflict  bool
		logged    bool // the first mismatch
	)
	for {
		select {
		case <-ticker.C:
			if m.checkpointDue() {
				m.proposeOwn([]byte{kindCheckpoint})
			}
		case <-l.checkpointed:
		case <-m.ctx.Done():
			return
		}
		c := l.features().Checkpoint
		if now := c != nil && c.Conflict && !m.cfg.SkipDivergenceCheck; now != conflict {
			conflict = now
			m.reportConflict(c, conflict)
		}
		if d := l.mismatch.Load(); d != nil && !logged {
			logged = true
			m.locateDivergence(d)
			m.logDivergence(d)
		}
		config := m.state.Position().Config
		if c == nil || !config.IsVoter(m.id) {
			continue
		}
		t := c.tally(config.Voters)
		if t.differ && differing != c.Index {
			differing, since = c.Index, time.Now()
		}
		overdue := t.differ && !c.Conflict && time.Since(since) >= conflictGrace
		// The hash changes if a snapshot replaces the state, and the tally if the voters change.
		hash, reported := c.Reports[m.id]
		if !reported || hash != l.hashAt(c) || overdue || t.settled || c.Conflict && !t.differ {
			m.proposeOwn(reportCommand(c, m.id, l.hashAt(c), overdue))
		}
	}
}

// Divergence returns an error that wraps ErrDiverged if this member's results or writes have
// differed from those of other voters since it started, and nil otherwise. Within about a second,
// the error names the first command that differed, if a peer still has a record of it.
func (m *Member) Divergence() error {
	if m.replicaOrNil() == nil {
		return nil
	}
	l := m.state.records()
	if err := l.haltError(); errors.Is(err, ErrDiverged) {
		return err
	}
	if d := cmp.Or(l.mismatch.Load(), m.conflict.Load()); d != nil {
		return d
	}
	if m.markedDiverged {
		return errDivergedBefore
	}
	return nil
}

// reportConflict records that the voters have begun, or ceased, to differ without a majority.
func (m *Member) reportConflict(c *checkpoint, conflict bool) {
	if !conflict {
		m.conflict.Store(nil)
		m.cfg.Logger.Info("state divergence resolved; a majority of the voters agrees")
		return
	}
	d := &divergence{checkpoint: c}
	m.conflict.Store(d)
	m.locateDivergence(d)
	if err := m.state.records().checkServing(); err != nil {
		m.cfg.Logger.Error("stopped serving reads and writes", "error", err, "cause", d)
	} else {
		m.logDivergence(d)
	}
}

func (m *Member) logDivergence(d error) {
	m.cfg.Logger.Error("members may have different states; continuing to serve. If only the "+
		"encodings differ, as with gob or protobuf maps, set Config.SkipDivergenceCheck; "+
		"otherwise make Apply deterministic and replace this member", "error", d)
}

// configureChecks passes the options for divergence detection to a state that has just been opened.
func (m *Member) configureChecks(state machine) {
	state.records().skipCheck.Store(m.cfg.SkipDivergenceCheck)
	state.records().stopOnDivergence = m.cfg.StopOnDivergence
}

func (m *Member) checkpointDue() bool {
	l := m.state.records()
	f := l.features()
	return f.Level > 0 && f.Checkpoint == nil && l.unchecked.Load() && m.IsLeader()
}

// lastCheckpoint tries to settle a checkpoint before the leader stops, so that Recall can verify
// the last commands in the archive.
func (m *Member) lastCheckpoint() {
	ctx, cancel := context.WithTimeout(m.ctx, lastCheckpointTimeout)
	defer cancel()
	for begun := false; m.IsLeader() && ctx.Err() == nil; {
		changed := m.Changed()
		switch {
		case !begun && m.checkpointDue():
			begun = true
			_, _, _ = m.propose(ctx, []byte{kindCheckpoint}, false) // a failure ends the loop
		case m.state.records().features().Checkpoint == nil:
			return
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// proposeOwn proposes one of the host's idempotent commands. The caller retries at its next check.
func (m *Member) proposeOwn(command []byte) (at Index, ok bool) {
	ctx, cancel := context.WithTimeout(m.ctx, peerCallTimeout)
	defer cancel()
	_, at, err := m.propose(ctx, command, false)
	return at, err == nil
}

func (m *Member) divergedPath() string { return m.cfg.FS.PathJoin(m.dir.Path(), divergedFile) }

var errDivergedBefore = fmt.Errorf("%w before this member's restart", ErrDiverged)

// haltIfDiverged keeps a member that stopped with ErrDiverged from serving or applying commands
// again, for as long as it has Config.StopOnDivergence.
func (m *Member) haltIfDiverged() error {
	marked, err := durable.Exists(m.cfg.FS, m.divergedPath())
	switch {
	case !marked || m.cfg.SkipDivergenceCheck:
	case m.cfg.StopOnDivergence:
		m.state.records().halt(errDivergedBefore)
		m.cancel()
	default:
		m.markedDiverged = true
		m.logDivergence(fmt.Errorf("%w: to clear this report, delete %s", errDivergedBefore,
			m.divergedPath()))
	}
	return err
}

// haltReason returns the stop reason of a member whose replica stopped with err, and records a
// divergence in the data directory.
func (m *Member) haltReason(err error) error {
	halted := m.state.records().haltError()
	d, detected := errors.AsType[*divergence](halted)
	remedy := fmt.Sprintf("make Apply deterministic, then delete %s and restart this member with "+
		"--join and the addresses of the other members", m.dir.Path())
	switch {
	case halted == nil:
		return err
	case !errors.Is(halted, ErrDiverged):
		return halted
	case detected && d.detected <= m.replayEnd:
		// The directory is not marked, because the right program can still replay the log.
		return fmt.Errorf("%w: if the program has changed since it last ran, restart the previous "+
			"program; otherwise %s", halted, remedy)
	case detected:
		mark := strings.NewReader(halted.Error() + "\n")
		if err := durable.Replace(m.cfg.FS, m.divergedPath(), mark); err != nil {
			m.cfg.Logger.Warn("failed to record the divergence in the data directory", "error", err)
		}
	}
	return fmt.Errorf("%w: %s", halted, remedy)
}
