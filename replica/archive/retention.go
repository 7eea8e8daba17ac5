package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// Retention specifies what to keep, by age: every point in time for All, then one base snapshot per
// day for Daily and one per week for Weekly. Prune measures ages from the current time. A Recorder
// counts only time during which it was recording, so that a wrong clock cannot expire the archive.
type Retention struct{ All, Daily, Weekly time.Duration }

// DefaultRetention keeps every point in time for a week, daily snapshots for a month and weekly
// snapshots for a year.
var DefaultRetention = Retention{
	All: 7 * 24 * time.Hour, Daily: 31 * 24 * time.Hour, Weekly: 366 * 24 * time.Hour,
}

// pruned records what retention has removed. It is written before any object is deleted, so that
// pruned objects are not reported as lost.
type pruned struct {
	// Run and Index identify the base snapshot from which everything is kept.
	Run   uint32      `json:"run"`
	Index group.Index `json:"index"`
	// Bases lists the earlier base snapshots that are kept.
	Bases []keptBase `json:"bases,omitempty"`
}

type keptBase struct {
	Run   uint32      `json:"run"`
	Index group.Index `json:"index"`
}

// keeps reports whether the given base snapshot is retained.
func (p pruned) keeps(run uint32, index group.Index) bool {
	return p.keepsAllSince(run, index) || slices.Contains(p.Bases, keptBase{run, index})
}

// keepsAllSince reports whether everything from the given base snapshot on is retained.
func (p pruned) keepsAllSince(run uint32, index group.Index) bool {
	return run > p.Run || run == p.Run && index >= p.Index
}

func (p pruned) equal(o pruned) bool {
	return p.Run == o.Run && p.Index == o.Index && slices.Equal(p.Bases, o.Bases)
}

func (c *Catalog) readPruned(ctx context.Context, from Store) error {
	err := readJSON(ctx, from, name{kind: kindPruned}, &c.pruned)
	if c.prunedLocked = errors.Is(err, ErrKey); isLost(err) {
		return nil // reported by Verify
	}
	return err
}

// Pruned describes what Prune removed.
type Pruned struct {
	Objects   int
	SizeBytes int64
	// From is the point from which everything is kept.
	From Mark
}

// Prune removes the objects that keep does not retain. If dry is true, it only reports them.
func Prune(ctx context.Context, from Store, keep Retention, now time.Time, dry bool) (
	*Pruned, error,
) {
	return keep.prune(ctx, from, dry, func(bases []Base, _ pruned) []time.Duration {
		ages := make([]time.Duration, len(bases))
		for i, b := range bases {
			ages[i] = now.Sub(b.Time)
		}
		return inOrder(ages)
	})
}

// inOrder lowers each age to that of any earlier base snapshot. Otherwise one snapshot from a clock
// that was behind would expire everything before it. A negative age is from a clock that was ahead,
// and says nothing about later snapshots.
func inOrder(ages []time.Duration) []time.Duration {
	limit := time.Duration(math.MaxInt64)
	for i, age := range ages {
		if age >= 0 {
			limit = min(limit, age)
			ages[i] = limit
		}
	}
	return ages
}

// Truncate removes the objects that are needed only for states before upTo. It keeps the latest
// base snapshot at or before upTo and everything after it.
func Truncate(ctx context.Context, from Store, upTo group.Index) (*Pruned, error) {
	keep := Retention{All: 1}
	return keep.prune(ctx, from, false, func(bases []Base, _ pruned) []time.Duration {
		ages := make([]time.Duration, len(bases))
		for i, b := range bases {
			if b.Index <= upTo {
				ages[i] = keep.All
			}
		}
		return ages
	})
}

// thinnedStep is the longest gap between two consecutive weekly base snapshots.
const thinnedStep = 14 * 24 * time.Hour

// recordedAges returns a function that computes the ages of base snapshots relative to the latest
// one. A recorder's clock may be or have been far ahead, so each gap between snapshots counts for
// at most step, the longest gap that occurs during normal recording. A gap that only makes up for
// an earlier backward step does not count.
func recordedAges(step time.Duration) func([]Base, pruned) []time.Duration {
	return func(bases []Base, before pruned) []time.Duration {
		ages := make([]time.Duration, len(bases))
		behind := time.Duration(0) // by how much the clock has gone backward
		for i := 1; i < len(bases); i++ {
			limit := step
			if b := bases[i-1]; !before.keepsAllSince(b.Run, b.Index) {
				limit = max(step, thinnedStep)
			}
			passed := bases[i].Time.Sub(bases[i-1].Time)
			if behind > 0 && passed > behind/2 {
				passed, behind = max(passed-behind, 0), 0
			}
			if passed < 0 {
				passed, behind = 0, -passed
			}
			ages[i-1] = min(passed, limit)
		}
		for i := len(bases) - 2; i >= 0; i-- {
			ages[i] += ages[i+1]
		}
		return ages
	}
}

// prune applies the retention policy, using agesOf to compute the age of each base snapshot.
func (keep Retention) prune(
	ctx context.Context, from Store, dry bool, agesOf func([]Base, pruned) []time.Duration,
) (*Pruned, error) {
	c, err := Load(ctx, from)
	if err != nil {
		return nil, err
	}
	if r := c.runs[c.lastRun()]; r != nil && r.locked != nil {
		return nil, r.locked
	}
	bases := c.allBases()
	ages := agesOf(bases, c.pruned)
	note, anchor := c.pruned, 0 // the retention boundary never moves backward
	for anchor < len(bases) && !c.pruned.keepsAllSince(bases[anchor].Run, bases[anchor].Index) {
		anchor++
	}
	for i := anchor; i < len(bases); i++ {
		if ages[i] >= keep.All {
			anchor, note.Run, note.Index = i, bases[i].Run, bases[i].Index
		}
	}
	out := &Pruned{}
	if anchor < len(bases) {
		out.From = bases[anchor].Mark
	}
	note.Bases = nil
	for _, b := range keep.thin(bases[:anchor], ages) {
		note.Bases = append(note.Bases, keptBase{b.Run, b.Index})
	}
	remove, err := c.prunable(ctx, from, note)
	if err != nil || len(remove) == 0 {
		return out, err
	}
	for _, o := range remove {
		out.Objects++
		out.SizeBytes += o.SizeBytes
	}
	if dry {
		return out, nil
	}
	return out, c.prune(ctx, from, note, remove)
}

// allBases returns the base snapshots in the order in which they were written. Those of
// locked runs are included, so that retention still applies after a key change. Those with
// missing parts are not: retention must never keep one of them in place of an intact one.
func (c *Catalog) allBases() (bases []Base) {
	for _, h := range c.Histories {
		bases = append(bases, h.Bases...)
	}
	for _, number := range c.Locked {
		r := c.runs[number]
		for i, b := range r.bases {
			if r.complete[i] {
				bases = append(bases, b)
			}
		}
	}
	slices.SortStableFunc(bases, func(a, b Base) int { return cmp.Compare(a.Run, b.Run) })
	return slices.DeleteFunc(bases, func(b Base) bool { return b.missingPart != 0 })
}

// errPruning is returned if another process has pruned the archive since it was listed.
var errPruning = errors.New("another process is pruning the archive: try again")

// prune writes the pruned record and then removes the objects.
func (c *Catalog) prune(ctx context.Context, from Store, note pruned, remove []Object) error {
	now := new(Catalog)
	if err := now.readPruned(ctx, from); err != nil {
		return err
	}
	if !now.pruned.equal(c.pruned) {
		return errPruning
	}
	if !note.equal(c.pruned) {
		n := name{kind: kindPruned}
		if err := put(ctx, from, n, encodeJSON(n, note)); err != nil {
			return err
		}
	}
	names := make([]string, len(remove))
	for i, o := range remove {
		names[i] = o.Name
	}
	if err := removeInReverse(ctx, from, names); err != nil {
		return fmt.Errorf("remove expired objects: %w", err)
	}
	return nil
}

// thin returns the last base snapshot of each day and each week within the Daily and Weekly
// periods.
func (keep Retention) thin(bases []Base, ages []time.Duration) (out []Base) {
	for i, b := range bases {
		last := func(period func(time.Time) [2]int) bool {
			return i == len(bases)-1 || period(bases[i+1].Time) != period(b.Time)
		}
		if ages[i] < keep.Daily && last(dayOf) || ages[i] < keep.Weekly && last(weekOf) {
			out = append(out, b)
		}
	}
	return out
}

func dayOf(t time.Time) [2]int { return [2]int{t.UTC().Year(), t.UTC().YearDay()} }

func weekOf(t time.Time) [2]int {
	year, week := t.UTC().ISOWeek()
	return [2]int{year, week}
}

// prunable lists the objects to remove: logs and index objects before the retention boundary, base
// snapshots that are expired or abandoned, and the metadata of runs that have nothing else left.
// The caller must remove them in reverse order, so that a run's metadata is removed last.
func (c *Catalog) prunable(ctx context.Context, from Store, keep pruned) (out []Object, err error) {
	left := make(map[uint32]bool)
	var notes []Object
	keptLabel := c.labelOf(keep)
	// Indexes and labels can be compared only within the history of the boundary.
	precedes := func(n name, endsBeforeBoundary bool) bool {
		isOfEarlierHistory := n.run < keep.Run && !c.follows(keep.Run, n)
		return isOfEarlierHistory || (n.run <= keep.Run && endsBeforeBoundary)
	}
	err = from.List(ctx, runPrefix, "", func(o Object) error {
		n, ok := parseName(o.Name)
		if !ok {
			return nil
		}
		remove := false
		switch n.kind {
		case kindClaim, kindEnd, kindOwner:
			notes = append(notes, o)
			return nil
		case kindLog:
			remove = precedes(n, n.mark.Index <= keep.Index)
		case kindIndex:
			remove = precedes(n, n.mark.Label <= keptLabel)
		default:
			remove = !keep.keeps(n.run, n.mark.Index) || c.abandoned(n)
		}
		if remove {
			out = append(out, o)
		} else {
			left[n.run] = true
		}
		return nil
	})
	notes = slices.DeleteFunc(notes, func(o Object) bool {
		n, _ := parseName(o.Name)
		return n.run >= keep.Run || left[n.run] || c.runs[n.run].isFence()
	})
	return append(notes, out...), err
}

// labelOf returns the label of the base snapshot from which everything is kept, or 0.
func (c *Catalog) labelOf(keep pruned) uint64 {
	for _, b := range c.allBases() {
		if b.Run == keep.Run && b.Index == keep.Index {
			return b.Label
		}
	}
	return 0
}

// follows reports whether the object n belongs to the same history as run.
func (c *Catalog) follows(run uint32, n name) bool {
	for _, h := range c.Histories {
		if slices.Contains(h.Runs, run) {
			return slices.Contains(h.Runs, n.run)
		}
	}
	return false
}
