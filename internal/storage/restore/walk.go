package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// maxListedSpans limits the spans of an archive that an error names.
const maxListedSpans = 4

// errVisited ends the replay of a walk whose visitor is done.
var errVisited = errors.New("the visitor is done")

// Step is a state that a Walk passes through.
type Step struct {
	// Store is valid until the visitor returns.
	Store historyindex.Store
	// Base is the base snapshot from which Store was rebuilt.
	Base archive.Mark
	// Until is set if the archive does not continue this state. It was current until that time.
	Until time.Time
	// Revision is that of Store, unless a restore that kept its revision has used the later ones
	// again. It is then the last one that both clusters have in common.
	Revision int64
	// IsBeforeCompaction is set if the next step may lack the history of this one.
	IsBeforeCompaction bool
	// MarkedAt returns the last revision that the archive's marks may place at or before a time, or
	// 0. The changes of a step cannot show that, because their times may be wrong.
	MarkedAt func(time.Time) (int64, error)
}

// Walk replays an archive into a temporary store, so that its past can be read like that of a
// running member.
type Walk struct {
	Archive archive.Store
	// Options configures the temporary store. Its directory is replaced, and left to the caller.
	Options  store.Options
	Progress archive.Progress
	// From is a time or a revision. The walk starts at the last base snapshot before it, and
	// otherwise at the next one, whose own history may reach back far enough.
	From archive.Point
	// Visit is called often, and always before a compaction, so that it can read every revision.
	// It returns store.ErrCompacted if the walk is already past the state that it needs.
	Visit func(Step) (done bool, err error)
}

// Run continues across gaps and restores until the visitor is done. Otherwise it returns
// archive.ErrNoSuchState. If a base snapshot is unusable, Run starts again from an earlier one, and
// repeats steps.
func (w Walk) Run(ctx context.Context) error {
	_, err := archive.RestoreAround(w.Archive, func(from archive.Store) (*archive.Restored, error) {
		return &archive.Restored{}, w.attempt(ctx, from)
	})
	return err
}

func (w Walk) attempt(ctx context.Context, from archive.Store) error {
	c, err := archive.Load(ctx, from)
	if err != nil {
		return err
	}
	spans := lineage(c)
	for i := firstSpan(spans, w.From); i < len(spans); i++ {
		err := w.replay(ctx, from, spans[i])
		if errors.Is(err, errVisited) {
			return nil
		}
		if errors.Is(err, store.ErrCompacted) {
			break
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("%w, which covers %s", archive.ErrNoSuchState, describeSpans(spans))
}

// replay visits the states of one span.
func (w Walk) replay(ctx context.Context, from archive.Store, span walkedSpan) (err error) {
	base, err := w.selectBase(ctx, from, span)
	if err != nil {
		return err
	}
	markedAt := span.markedAt(ctx, from)
	if err := w.Options.FS.RemoveAll(w.Options.Dir); err != nil {
		return err
	}
	state := &visitedState{State: NewState(w.Options)}
	defer func() { _ = state.Close() }() // the store is discarded, so its last writes do not matter
	var until time.Time
	state.visit = func(isBeforeCompaction bool) error {
		revision := min(state.store.Revision(), span.reusedAfter)
		done, err := w.Visit(Step{
			Store: state.store, Base: base, Until: until, Revision: revision, MarkedAt: markedAt,
			IsBeforeCompaction: isBeforeCompaction,
		})
		if err == nil && done {
			return errVisited
		}
		state.visitErr = err
		return err
	}
	_, err = span.catalog.Replay(ctx, from, archive.Point{Index: base.Index},
		archive.Point{Index: span.To.Index}, state, w.Progress)
	if state.visitErr != nil {
		return state.visitErr // without the prefix of a failed restore
	}
	if err != nil {
		return err
	}
	until = span.To.Time
	return state.visit(false)
}

// selectBase returns the last base snapshot of a span that precedes w.From, or else the first.
func (w Walk) selectBase(
	ctx context.Context, from archive.Store, span walkedSpan,
) (archive.Mark, error) {
	history, base, last := span.catalog.Histories[0], span.From, span.To.Index
	if !w.From.Time.IsZero() {
		// A later base snapshot only appears to precede the time if the clock was behind.
		_, after, err := history.Bracket(ctx, from, w.From.Time)
		if err != nil {
			return base, err
		}
		if after.Index != 0 {
			last = min(last, after.Index)
		}
	}
	for _, b := range history.Bases {
		if base.Index < b.Index && b.Index <= last && reaches(b.Mark, w.From) {
			base = b.Mark
		}
	}
	return base, nil
}

// markedAt implements Step.MarkedAt. It reads the archive once for each time.
func (s walkedSpan) markedAt(
	ctx context.Context, from archive.Store,
) func(time.Time) (int64, error) {
	known := make(map[int64]int64)
	return func(t time.Time) (int64, error) {
		if _, ok := known[t.UnixMilli()]; !ok {
			before, _, err := s.catalog.Histories[0].Bracket(ctx, from, t)
			if err != nil {
				return 0, err
			}
			known[t.UnixMilli()] = int64(before.Label)
		}
		return known[t.UnixMilli()], nil
	}
}

func describeSpans(spans []walkedSpan) string {
	if len(spans) == 0 {
		return "nothing yet"
	}
	var all []string
	for _, s := range spans {
		all = append(all, fmt.Sprintf("%s to %s (revisions %d to %d)",
			s.From.Time.UTC().Format(time.RFC3339), s.To.Time.UTC().Format(time.RFC3339),
			s.From.Label, s.To.Label))
	}
	if len(all) > maxListedSpans {
		all = slices.Replace(all, 1, len(all)-maxListedSpans+1, "...")
	}
	return strings.Join(all, ", ")
}

// visitedState is a State that calls visit after its base snapshot and between its entries.
type visitedState struct {
	*State
	visit    func(isBeforeCompaction bool) error
	visitErr error // the last error of Walk.Visit
}

// Begin implements archive.State.
func (s *visitedState) Begin(at group.Index, term group.Term, from io.Reader) error {
	if err := s.State.Begin(at, term, from); err != nil {
		return err
	}
	s.replay = core.NewReplay(visitedStore{s.bounded, s.visit})
	return s.visit(false)
}

// visitedStore is the state machine to which a visitedState applies entries.
type visitedStore struct {
	*boundedStore
	visit func(isBeforeCompaction bool) error
}

// Apply implements group.StateMachine.
func (s visitedStore) Apply(entries []group.Entry, pos group.Position) error {
	for _, part := range splitAtCompactions(entries) {
		if len(part) > 0 && len(part[0].Commands) > 0 && command.MayCompact(part[0].Commands[0]) {
			if err := s.visit(true); err != nil {
				return err
			}
		}
		if err := s.boundedStore.Apply(part, pos); err != nil {
			return err
		}
		if err := s.visit(false); err != nil {
			return err
		}
	}
	return nil
}

// splitAtCompactions divides entries so that a command that may compact is the first of its part.
// The caller can then read the history before it is discarded. An entry may become several.
func splitAtCompactions(entries []group.Entry) (parts [][]group.Entry) {
	var part []group.Entry
	for _, e := range entries {
		commands, start := e.Commands, 0
		for i := range commands {
			if !command.MayCompact(commands[i]) {
				continue
			}
			if i > start {
				e.Commands = commands[start:i]
				part = append(part, e)
			}
			if len(part) > 0 {
				parts = append(parts, part)
			}
			part, start = nil, i
		}
		e.Commands = commands[start:]
		part = append(part, e)
	}
	return append(parts, part)
}
