package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// errFenced is returned to a group that a recovery has replaced.
var errFenced = errors.New("a recovery has replaced this cluster, and fenced its archive")

// Fence stops the group that last wrote an archive, because it is being replaced by a group that
// resumes at the given label. The former group can no longer write while its label is lower, and
// its successor takes over without a delay. Fence can be repeated, and deletes nothing.
func Fence(ctx context.Context, s Store, label uint64) error {
	for attempt := 1; ; attempt++ {
		c, err := Load(ctx, s)
		if err != nil || len(c.Histories) == 0 {
			return err
		}
		h := c.Histories[len(c.Histories)-1]
		if h.Until.Label >= label || c.fenceAfter(h) == label {
			return nil
		}
		// The claim ends the current run, even that of a release that does not know fences.
		n := name{kind: kindClaim, run: c.lastRun() + 1}
		fence := claim{Group: h.Group, Signs: h.signs, Fence: label}
		err = s.Create(ctx, n.String(), encodeJSON(n, fence))
		if !errors.Is(err, ErrExists) || attempt == maxLoadAttempts {
			return err
		}
	}
}

// Signs returns the result of Config.Signs as of the end of the history.
func (h *History) Signs() []string { return h.signs }

// isFence reports whether the run is a fence, which never expires. r may be nil.
func (r *run) isFence() bool { return r != nil && r.claim != nil && r.claim.Fence != 0 }

// fenceAfter returns the label of the latest fence that follows h, or 0.
func (c *Catalog) fenceAfter(h *History) (label uint64) {
	for _, r := range c.sortedRuns() {
		if r.number > h.lastRun() && r.claim != nil {
			label = cmp.Or(r.claim.Fence, label)
		}
	}
	return label
}

// checkFence returns errFenced if the latest fence of this group is above its label.
func (r *Recorder) checkFence(c *Catalog, now Mark) error {
	for _, run := range slices.Backward(c.sortedRuns()) {
		f := run.claim
		if !run.isFence() || !r.isOwn(f.Group, f.Signs) {
			continue
		}
		if now.Label >= f.Fence {
			break
		}
		r.change(func(s *Status) { s.Base = Mark{} }) // this also ends the restore tests
		return fmt.Errorf("%w: stop this cluster or, if the recovery was given up, delete %s in "+
			"%s and wait up to %v", errFenced, name{kind: kindClaim, run: run.number}, r.cfg.Store,
			refusalRetryDelay)
	}
	return nil
}
