package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// The integrity check verifies that the objects which the newest state needs still exist. If
// a lifecycle rule or an operator has deleted one, the recorder reports that nothing is
// restorable, and starts a new run with a new base snapshot.

const (
	// The integrity check runs every endInterval, plus another endInterval for each
	// checkedObjects objects and for each checkedRuns runs. That keeps its cost at about one
	// list request per endInterval, however large the archive is.
	checkedObjects = 1000
	checkedRuns    = 5
	// maxCheckInterval bounds the time between two integrity checks.
	maxCheckInterval = 5 * time.Minute
)

// errRepair ends a run so that the next one starts with a new base snapshot.
var errRepair = fmt.Errorf("%w: a new base snapshot is needed", errOver)

func checkInterval(c *Catalog) time.Duration {
	steps := 1 + c.Objects/checkedObjects + len(c.runs)/checkedRuns
	return min(time.Duration(steps)*endInterval, maxCheckInterval)
}

// Repair takes the error of a failed restore of the newest state. If the cause is a corrupt,
// missing or unavailable object, the recorder writes a new base snapshot, and Repair returns
// true. It does not wait for the snapshot.
func (r *Recorder) Repair(restoreErr error) bool {
	if !needsRepair(restoreErr) || !r.Status().Recording {
		return false
	}
	r.noteLoss(restoreErr)
	select {
	case r.repair <- errRepair:
	default:
	}
	return true
}

func needsRepair(err error) bool { return isLost(err) || errors.Is(err, ErrNoSuchState) }

// noteLoss reports the archive as not restorable until the next base snapshot is complete.
func (r *Recorder) noteLoss(cause error) {
	known := false
	r.change(func(s *Status) {
		s.Base, known = Mark{}, r.lost != nil
		r.lost = fmt.Errorf("the newest state cannot be restored: %w; writing a new base "+
			"snapshot; check for lifecycle rules or jobs that delete or change objects in %s",
			cause, r.cfg.Store)
	})
	if !known {
		r.cfg.Logger.Error("the archive has lost data that a restore needs; "+
			"writing a new base snapshot", "archive", r.cfg.Store.String(), "error", cause)
	}
}

func (r *Recorder) isRepairing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost != nil
}

func (r *Recorder) invalidateBase() { r.change(func(s *Status) { s.Base = Mark{} }) }

// checkBase decides whether a new run can rely on the existing base snapshot. h is the
// history that the run continues, or nil.
func (w *recording) checkBase(ctx context.Context, c *Catalog, h *History) (err error) {
	select {
	case <-w.repair: // this run is the repair
	default:
	}
	last := h
	if n := len(c.Histories); last == nil && n > 0 && !c.endsLocked() {
		last = c.Histories[n-1]
	}
	if last != nil && w.isOwn(last.Group, last.signs) {
		e := last.ends[last.lastRun()]
		if e.Claim != nil && e.Claim.Replaces && e.Repaired == 0 {
			w.noteLoss(errors.New("the previous repair was interrupted"))
		} else if e.Base.Index != 0 || len(last.Bases) > 0 {
			if cause := last.checkChain(e.Base.Index, last.Until.Index); cause != nil {
				w.noteLoss(cause)
			}
		}
	}
	if w.isRepairing() {
		w.base = Base{}
	}
	if w.base.Index != 0 {
		w.rekey, err = needsRekey(ctx, w.to, w.base.name(kindManifest, 0))
	}
	return err
}

// runChecker repeats the integrity check until ctx is canceled or a repair is needed, and
// returns the reason.
func (w *recording) runChecker(ctx context.Context, interval time.Duration) error {
	failures := 0
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-w.repair:
			return err
		case <-time.After(interval):
		}
		c, cause, err := w.check(ctx)
		if cause != nil { // a listing can miss logs that are merged while it runs
			c, cause, err = w.check(ctx)
		}
		if cause != nil {
			w.noteLoss(cause)
			return errRepair
		}
		if failures++; err == nil {
			failures, interval = 0, checkInterval(c)
		}
		w.mu.Lock()
		if w.unchecked = nil; failures > 1 && ctx.Err() == nil {
			w.unchecked = fmt.Errorf("cannot check that the archive is restorable: %w", err)
		}
		w.mu.Unlock()
	}
}

// check runs one integrity check. cause describes a lost object; err is a failed request.
func (w *recording) check(ctx context.Context) (c *Catalog, cause, err error) {
	want := w.Status() // read before listing, so that the listing includes all it reports
	if c, err = load(ctx, w.to); err != nil {
		return nil, nil, err
	}
	r := c.runs[w.run]
	i := slices.IndexFunc(c.Histories, func(h *History) bool { return h.lastRun() == w.run })
	if c.lastRun() > w.run || r == nil || r.end == nil || i < 0 {
		return c, nil, nil // writeEnd ends the run
	}
	if want.Base.Index != 0 {
		if cause := c.Histories[i].checkChain(want.Base.Index, want.Archived.Index); cause != nil {
			return c, cause, nil
		}
	}
	// Failures are not fatal here: the end has a copy of the claim.
	if !r.hasClaim {
		_ = w.createClaim(ctx)
	}
	if r.owner == "" {
		_ = w.writeOwner(ctx)
	}
	return c, nil, nil
}

// checkChain returns an error unless the history has a complete base snapshot at index base
// or later, and every log from that snapshot to index until.
func (h *History) checkChain(base, until group.Index) error {
	n := len(h.Bases)
	if n == 0 || h.Bases[n-1].Index < base {
		return fmt.Errorf("the base snapshot at entry %d is missing", base)
	}
	b := h.Bases[n-1]
	if b.missingPart != 0 {
		return fmt.Errorf("%s is missing", b.name(kindPart, b.missingPart))
	}
	if _, gap := h.path(b.Index, until); gap != 0 {
		return fmt.Errorf("the log from entry %d is missing", gap)
	}
	return nil
}

// findMissingParts finds base snapshots that have lost their last parts, which the listing
// alone does not reveal. To save requests, it checks only the newest snapshot and those
// without any part.
func (c *Catalog) findMissingParts(ctx context.Context, from Store) error {
	newest := c.newest()
	for _, h := range c.Histories {
		for i := range h.Bases {
			b := &h.Bases[i]
			if b.missingPart != 0 || b.parts > 0 && (h != newest || i < len(h.Bases)-1) {
				continue
			}
			all, err := b.hasAll(ctx, from, b.parts)
			if err != nil {
				return err
			}
			if !all {
				b.missingPart = b.parts + 1
			}
		}
	}
	return nil
}
