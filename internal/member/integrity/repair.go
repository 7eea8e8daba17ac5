package integrity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// maxKeptDatabases ends automatic repairs, whose kept files would fill a failing disk.
	maxKeptDatabases = 3
	maxRepairBackoff = 15 * time.Second
	// leaderlessTimeouts is the number of election timeouts without a leader after which a failed
	// database is repaired even without autopilot.
	leaderlessTimeouts = 20
	// unrepairableTimeouts is the number of election timeouts for which repairs must fail before
	// Config.Unrepairable is called. The other members may be starting at the same time.
	unrepairableTimeouts = 10
)

var errNoSource = errors.New("no other member has supplied an intact copy")

// runRepairs repairs the database whenever it is corrupt, if that is automatic.
func (m *Monitor) runRepairs(ctx context.Context) {
	for state := m.member.Store; wait.On(ctx, m.repairDue); {
		backoff, logged := wait.Backoff{Min: m.cfg.ElectionTimeout / 4, Max: maxRepairBackoff}, ""
		var leaderless time.Time // the first of the consecutive samples without a leader
		var failing time.Time    // the first failed repair of a database that cannot serve
		report := m.cfg.Unrepairable
		for ; state.Damage().Err != nil && ctx.Err() == nil; backoff.Wait(ctx) {
			if m.recheck(ctx) {
				continue
			}
			if m.member.Replica().Leadership().Leader != 0 {
				leaderless = time.Time{}
			} else if leaderless.IsZero() {
				leaderless = time.Now()
			}
			// The quorum may depend on this repair, and an operator cannot log in without one.
			urgent := m.member.Replica().BacklogFull() || state.Failure() != nil &&
				!leaderless.IsZero() &&
				time.Since(leaderless) > leaderlessTimeouts*m.cfg.ElectionTimeout
			urgent = urgent || m.cfg.Unrepairable != nil && m.Unfit()
			if !m.cfg.Automatic() && !urgent || len(state.Members()) < 2 {
				continue
			}
			err := m.checkKept()
			if err == nil {
				_, err = m.Repair(ctx)
			}
			if err == nil || ctx.Err() != nil {
				break
			}
			switch failure := state.Failure(); {
			case failure == nil:
			case failing.IsZero():
				failing = time.Now()
			case report != nil && time.Since(failing) > unrepairableTimeouts*m.cfg.ElectionTimeout:
				// The program may close the member, which waits for this goroutine.
				go report(fmt.Errorf("%w; failed to repair the database: %w", failure, err))
				report = nil
			}
			if m.setFailed(err); err.Error() != logged {
				logged = err.Error()
				m.cfg.Logger.Warn("failed to repair the database; retrying", "error", err)
			}
		}
	}
}

// recheck reports whether the damage was a read error that has passed. It replaces no data, so it
// needs neither autopilot nor a peer.
func (m *Monitor) recheck(ctx context.Context) bool {
	select {
	case m.repairing <- struct{}{}:
		defer func() { <-m.repairing }()
	case <-ctx.Done():
		return false
	}
	cause := m.member.Store.Damage().Err
	if cause == nil {
		return false
	}
	err := m.member.Store.Recheck(func(pos group.Position, own io.Reader) error {
		err := m.member.Replica().Repair(pos, own)
		if err != nil {
			m.cfg.Logger.Warn("failed to rebuild the database from its own records", "error", err)
		}
		return err
	})
	if err != nil {
		return false
	}
	m.cfg.Logger.Warn("the database is readable again; check the disk", "cause", cause)
	return true
}

func (m *Monitor) setFailed(err error) {
	m.progress.Store(new("the repair failed: " + textutil.OneLine(err.Error())))
}

func (m *Monitor) checkKept() error {
	kept, err := m.member.Store.KeptDatabases()
	if len(kept) >= maxKeptDatabases {
		return fmt.Errorf("it has been repaired %d times, so the disk is probably failing: "+
			"replace the disk, or delete %s and the directories like it", len(kept), kept[0])
	}
	return err
}

// Repair replaces a corrupt database with the copy of a peer, and keeps the old files. It returns
// the peer's name, or "" if the database has no known corruption.
func (m *Monitor) Repair(ctx context.Context) (source string, err error) {
	select {
	case m.repairing <- struct{}{}:
		defer func() { <-m.repairing }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	cause, began := m.member.Store.Damage().Err, time.Now()
	if err := m.LogDamage(); cause == nil && err != nil {
		return "", fmt.Errorf("%w; a Raft log cannot be repaired: run \"kvorum snapshot save\" "+
			"before the member stops, and see \"kvorum status\"", err)
	} else if cause == nil {
		return "", nil
	}
	if source, err = m.repairFromAny(ctx); err != nil {
		m.setFailed(err)
		return "", err
	}
	m.cfg.Logger.Warn("repaired the database; check the disk, and then delete the old files",
		"from", source, "took", time.Since(began), "old-files", "state/corrupt-db-*",
		"cause", cause)
	return source, nil
}

func (m *Monitor) repairFromAny(ctx context.Context) (source string, _ error) {
	if err := m.member.CheckDirectory(); err != nil {
		return "", err
	}
	failures := errNoSource
	for _, p := range m.sources(ctx) {
		err := m.fetch(ctx, p)
		if err == nil {
			return p.Name, nil
		}
		failures = fmt.Errorf("%w; %s: %s", failures, p.Name, status.Convert(err).Message())
	}
	return "", failures
}
