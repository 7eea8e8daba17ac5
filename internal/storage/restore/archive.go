package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/archive"
)

// UnencryptedWarning is reported if an archive with a key has supplied unencrypted data.
const UnencryptedWarning = "some of the data is not encrypted. This is expected for data from " +
	"before encryption was turned on; otherwise, check who can write to the archive"

// Archive is the Source for a point in a continuous backup.
type Archive struct {
	Store archive.Store
	Point archive.Point
	// AtOrBefore accepts the last state before Point.Time if the archive does not reach that time.
	AtOrBefore bool
	// Target is the member that is created, or the zero value; see awaitsTarget.
	Target   Member
	Progress archive.Progress

	// Load sets Restored, and Latest if no later state is left out. End is the time of the former
	// cluster's last state.
	Restored *archive.Restored
	Latest   bool
	End      time.Time
}

// String implements Source.
func (a *Archive) String() string { return a.Store.String() }

// selection is the result of looking up a point in the archive's catalog.
type selection struct {
	Extent
	point archive.Point
	// end is the last state of the former cluster, and latest is set if point selects it.
	end      archive.Mark
	latest   bool
	warnings []string
	// awaitsTarget is set if the newest history was left out; see Archive.awaitsTarget.
	awaitsTarget bool
}

// Describe implements Source.
func (a *Archive) Describe(ctx context.Context) (Extent, error) {
	c, err := archive.Load(ctx, a.Store)
	if err != nil {
		return Extent{}, err
	}
	s := a.locate(c)
	_, _, err = c.SizeOf(s.point)
	return s.Extent, err
}

func (a *Archive) locate(c *archive.Catalog) (s selection) {
	s.point = a.Point
	for i, h := range c.Histories {
		if i > 0 && i == len(c.Histories)-1 && a.awaitsTarget(h, s.end) {
			s.warnings = append(s.warnings, fmt.Sprintf("other members of this cluster have "+
				"already started, and reached revision %d. To replace that cluster instead of "+
				"completing it, choose a new --initial-cluster-token", h.Until.Label))
			c, s.awaitsTarget = &archive.Catalog{Histories: c.Histories[:i]}, true
			break
		}
		s.Highest.Raise(Highest{Revision: int64(h.Until.Label), Index: h.Until.Index})
		if len(h.Bases) > 0 {
			s.end = h.Until
		}
	}
	for _, span := range c.Spans() {
		switch p := a.Point; {
		// Users, quotas and the catalog change without a new revision, so the last revision stands
		// for the last state that has it, not for the first.
		case p.Label != 0 && p.Label == span.To.Label, a.AtOrBefore && p.Time.After(span.To.Time):
			s.point, s.Revision = archive.Point{Time: span.To.Time}, int64(span.To.Label)
		case span.From.Label <= p.Label && p.Label < span.To.Label, !p.Time.Before(span.From.Time):
			s.point, s.Revision = p, int64(max(span.From.Label, p.Label))
		}
	}
	s.Time = s.point.Time
	if s.latest = s.point == (archive.Point{}) || s.Time.Equal(s.end.Time); s.latest {
		s.Time, s.Revision = s.end.Time, int64(s.end.Label)
	}
	return s
}

// InstallationSign starts the only sign of a cluster in its archive that is not a member's disk ID.
const InstallationSign = "installation-"

// awaitsTarget reports whether h was written by the cluster that is being restored, before all of
// its members had started. A late member must get the same revision as the others did. end is the
// last state before h.
func (a *Archive) awaitsTarget(h *archive.History, end archive.Mark) bool {
	from, hasBase := h.From() // logs are archived while the first base snapshot is uploaded
	keptRevision := a.Point.Label == from.Label && from.Label <= end.Label
	precedes := !hasBase && a.Point != (archive.Point{}) ||
		a.Point.Label != 0 && (a.Point.Label < from.Label || keptRevision) ||
		!a.Point.Time.IsZero() && a.Point.Time.Before(from.Time)
	disks := slices.DeleteFunc(slices.Clone(h.Signs()), func(sign string) bool {
		return strings.HasPrefix(sign, InstallationSign)
	})
	return precedes && len(disks) > 0 && len(disks) < len(a.Target.Members) &&
		h.Group == strconv.FormatUint(a.Target.Identity().Cluster, 16)
}

// Load implements Source. For an earlier point, it first restores the latest state to read its
// settings.
func (a *Archive) Load(ctx context.Context, opts store.Options) (*Loaded, error) {
	c, err := archive.Load(ctx, a.Store)
	if err != nil {
		return nil, err
	}
	s := a.locate(c)
	l := &Loaded{Extent: s.Extent, Warnings: s.warnings}
	if a.Latest, a.End = s.latest, s.end.Time; !s.latest {
		l.Outside, l.outsideErr = a.settingsAt(ctx, opts, s.end)
	}
	unencrypted := archive.UnencryptedReads(a.Store)
	l.Store, err = a.replay(ctx, opts, s.point)
	if want := int64(a.Point.Label); want != 0 && s.point != a.Point {
		isLater := err == nil && l.Store.Revision() != want // the last entries have no mark
		if isLater && s.latest {
			l.Outside = settingsOf(l.Store, a.cluster())
		}
		if isLater {
			err = l.Store.Close()
		}
		if isLater || err != nil {
			a.Latest, l.outsideErr = false, cmp.Or(l.outsideErr, err)
			l.Store, err = a.replay(ctx, opts, a.Point)
		}
	}
	if l.outsideErr != nil {
		l.Warnings = append(l.Warnings, unknownChanges(l.outsideErr))
	}
	noState := errors.Is(err, archive.ErrNoSuchState) || errors.Is(err, errNoRevision)
	if noState && a.Point != (archive.Point{}) { // without the latest state, the archive is broken
		return nil, datadir.Declined{Err: err}
	} else if err != nil {
		return nil, err
	}
	l.Time, l.Cluster = a.Restored.At.Time, a.cluster()
	if archive.UnencryptedReads(a.Store) > unencrypted {
		l.Warnings = append(l.Warnings, UnencryptedWarning)
	}
	if a.Restored.Warning != "" {
		l.Warnings = append(l.Warnings, a.Restored.Warning)
	}
	for _, why := range a.Restored.Passed {
		l.Warnings = append(l.Warnings,
			why+": used the previous base snapshot and replayed the log from there")
	}
	return l, nil
}

func unknownChanges(err error) string {
	return fmt.Sprintf("the restore may leave out later changes of users, "+
		"roles and logical clusters, because the latest state is not usable (%s): "+
		"check them before you admit clients", textutil.OneLine(err.Error()))
}

// cluster returns the ID of the cluster whose state was last replayed, or 0 if it is unknown.
func (a *Archive) cluster() uint64 {
	id, _ := strconv.ParseUint(a.Restored.Group, 16, 64)
	return id
}

func (a *Archive) settingsAt(
	ctx context.Context, opts store.Options, end archive.Mark,
) (Settings, error) {
	s, err := a.replay(ctx, opts, archive.Point{Time: end.Time})
	if err != nil {
		return Settings{}, err
	}
	return settingsOf(s, a.cluster()), s.Close()
}

// replay replaces the contents of opts.Dir with the state at p. If a base snapshot is unusable, it
// falls back to an earlier one.
func (a *Archive) replay(
	ctx context.Context, opts store.Options, p archive.Point,
) (_ *store.Store, err error) {
	state := NewState(opts)
	attempt := func(from archive.Store) (*archive.Restored, error) {
		if err := errors.Join(state.Close(), datadir.Clear(opts.FS, opts.Dir)); err != nil {
			return nil, err
		}
		state = NewState(opts)
		return archive.Restore(ctx, from, p, state, a.Progress)
	}
	if a.Restored, err = archive.RestoreAround(a.Store, attempt); err == nil {
		err = state.checkPoint(p)
	}
	if err != nil {
		return nil, errors.Join(err, state.Close())
	}
	return state.store, nil
}
