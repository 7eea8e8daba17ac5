package restore

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// History reads from an archive the changes that a cluster has already compacted.
type History struct {
	Archive archive.Store
	// Catalog lists the contents of the archive. Its last history must be that of the cluster of
	// interest.
	Catalog *archive.Catalog
	// FS and Dir locate a temporary database. Dir is removed afterwards.
	FS  vfs.FS
	Dir string
	// Fatal is called if the disk fails; see store.Options.
	Fatal func(error)
	// OnSnapshot is called if the archive lacks the requested revision. It receives the next base
	// snapshot, and the changes that follow start after it. isOldest is false if the archive also
	// has earlier states, as after a restore. If OnSnapshot is nil, that case is an error.
	OnSnapshot func(revision int64, isOldest bool, read RangeFunc) error
	// OnSkipped, if set, is called with the reason whenever an unusable base snapshot was skipped
	// in favor of an earlier one.
	OnSkipped func(why string)
}

// RangeFunc reads a range of keys.
type RangeFunc func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)

// Changes calls emit for every change from revision first up to the next gap or restore, or to the
// end of the archive, and returns the next revision. It reads the same past as a Walk. Each call
// receives whole revisions, in order. Events include the previous key-value pair, if the base
// snapshot still has it. Changes returns archive.ErrNoSuchState if the archive lacks first.
func (p History) Changes(
	ctx context.Context, first int64, progress archive.Progress,
	emit func([]*mvccpb.Event) error,
) (next int64, err error) {
	again := false // retrying is safe: nothing is emitted until a base snapshot is fully read
	replay := func(from archive.Store) (done *archive.Restored, err error) {
		if again {
			if err := p.reload(ctx, from); err != nil {
				return nil, err
			}
		}
		again = true
		done, next, err = p.replay(ctx, first, progress, emit)
		return done, err
	}
	done, err := archive.RestoreAround(p.Archive, replay)
	if err == nil && p.OnSkipped != nil {
		for _, why := range done.Passed {
			p.OnSkipped(why)
		}
	}
	return next, err
}

// reload loads the current catalog from the backend, provided that it still describes the same
// history.
func (p *History) reload(ctx context.Context, from archive.Store) error {
	c, err := archive.Load(ctx, from)
	if err != nil {
		return err
	}
	if c.Last() == nil || c.Last().Runs[0] != p.Catalog.Last().Runs[0] {
		return archive.ErrNoSuchState
	}
	p.Archive, p.Catalog = from, c
	return nil
}

// replay implements Changes, starting from the last base snapshot before the first requested
// revision.
func (p History) replay(
	ctx context.Context, first int64, progress archive.Progress,
	emit func([]*mvccpb.Event) error,
) (done *archive.Restored, next int64, err error) {
	state := &emittingState{first: first, emit: emit, State: NewState(store.Options{
		FS: p.FS, Dir: p.Dir, ValueCacheBytes: 1, Fatal: p.Fatal,
	})}
	defer func() { err = errors.Join(err, state.Close(), p.FS.RemoveAll(p.Dir)) }()
	// Revision 1 is the revision of a cluster that has had no writes.
	before := archive.Point{Label: uint64(max(first-1, 1))}
	spans := lineage(p.Catalog)
	catalog, to := p.Catalog, archive.Point{}
	if len(spans) > 0 {
		i := firstSpanWithChanges(spans, before)
		span := spans[i]
		if span.From.Label > before.Label && p.OnSnapshot != nil {
			before.Label = span.From.Label
			state.first = int64(span.From.Label) + 1
			state.onSnapshot = func(revision int64, read RangeFunc) error {
				return p.OnSnapshot(revision, i == 0, read)
			}
		}
		switch {
		case i == len(spans)-1: // the whole catalog also shows whether later objects are lost
		case lastEmitted(span) < span.To.Label:
			catalog, to = span.catalog, archive.Point{Label: lastEmitted(span)}
		default:
			catalog, to = span.catalog, archive.Point{Index: span.To.Index}
		}
	}
	done, err = catalog.Replay(ctx, p.Archive, before, to, state, progress)
	if err != nil {
		return nil, 0, err
	}
	return done, max(state.first, state.store.Revision()+1), nil
}

// firstSpanWithChanges returns the index of the first span that has a change after a revision, or
// else of the last span. The base snapshots that retention keeps without a log have none.
func firstSpanWithChanges(spans []walkedSpan, after archive.Point) int {
	i := firstSpan(spans, after)
	for ; i < len(spans)-1; i++ {
		if lastEmitted(spans[i]) > max(spans[i].From.Label, after.Label) {
			break
		}
	}
	return i
}

// lastEmitted returns the last revision that Changes emits from a span.
func lastEmitted(s walkedSpan) uint64 {
	// A restored cluster may have written before its first base snapshot. Stopping before that
	// revision makes the next call start with the snapshot, which corrects the consumer's data.
	return min(s.To.Label, uint64(max(s.reusedAfter-1, 0)))
}

// emittingState is a State that emits the changes that it applies.
type emittingState struct {
	*State
	first      int64                        // earlier revisions are not emitted
	onSnapshot func(int64, RangeFunc) error // History.OnSnapshot, if it must be called
	emit       func([]*mvccpb.Event) error
	events     []mvcc.Event // from the last Apply call on the store
	// unsent holds whole revisions that have not been emitted. unsentBytes is their size.
	unsent      []*mvccpb.Event
	unsentBytes int
}

var (
	_ archive.State  = (*emittingState)(nil)
	_ store.Observer = (*emittingState)(nil)
)

// Begin implements archive.State.
func (s *emittingState) Begin(at group.Index, term group.Term, from io.Reader) error {
	if err := s.State.Begin(at, term, from); err != nil {
		return err
	}
	s.store.Observe(s)
	s.replay = core.NewReplay(emittingStore{s.bounded, s})
	if s.onSnapshot != nil {
		return s.onSnapshot(s.store.Revision(), s.store.Range)
	}
	return nil
}

// Recording implements store.Observer.
func (s *emittingState) Recording() bool { return true }

// RecordingPrevious implements store.Observer.
func (s *emittingState) RecordingPrevious() bool { return false }

// Applied implements store.Observer.
func (s *emittingState) Applied(_ int64, events []mvcc.Event, _ bool) {
	s.events = append(s.events, events...)
}

// Installed implements store.Observer.
func (s *emittingState) Installed(int64) {}

// emittingStore is the state machine to which an emittingState applies entries.
type emittingStore struct {
	*boundedStore
	state *emittingState
}

// ApplyQuick always returns false, so that all entries go through Apply.
func (t emittingStore) ApplyQuick([]group.Entry, group.Position) (bool, error) { return false, nil }

// Apply implements group.StateMachine. It applies one entry at a time, because the size of the
// entries does not limit the size of their events.
func (t emittingStore) Apply(entries []group.Entry, pos group.Position) error {
	// Previous values are looked up after applying, so they must not be compacted meanwhile.
	for _, e := range slices.Concat(splitAtCompactions(entries)...) {
		if err := t.apply(e, pos); err != nil {
			return err
		}
	}
	return t.state.flush()
}

// emitBytes is the size of the events at which they are emitted, at the end of a revision.
const emitBytes = 4 << 20

func (t emittingStore) apply(e group.Entry, pos group.Position) error {
	s := t.state
	s.events = nil
	if err := t.boundedStore.Apply([]group.Entry{e}, pos); err != nil {
		return err
	}
	for _, event := range s.events {
		if event.Revision.Main < s.first {
			continue
		}
		startsRevision := event.Revision.Sub == 0
		if startsRevision && s.unsentBytes >= emitBytes {
			if err := s.flush(); err != nil {
				return err
			}
		}
		m, err := t.message(event)
		if err != nil {
			return err
		}
		s.unsent = append(s.unsent, m)
		s.unsentBytes += proto.Size(m)
	}
	return nil
}

// flush emits the unsent events, if there are any.
func (s *emittingState) flush() error {
	events := s.unsent
	if len(events) == 0 {
		return nil
	}
	s.unsent, s.unsentBytes = nil, 0
	return s.emit(events)
}

// message converts a change to a watch event that includes the previous key-value pair and the
// attribution.
func (t emittingStore) message(e mvcc.Event) (*mvccpb.Event, error) {
	m := &mvccpb.Event{Kv: e.KV}
	m.ProtoReflect().SetUnknown(keyspb.AppendAttribution(nil, attribution.Decode(e.Attribution)))
	if e.Deleted {
		m.Type = mvccpb.Event_DELETE
	} else if e.KV.CreateRevision == e.KV.ModRevision {
		return m, nil
	}
	var err error
	m.PrevKv, err = t.Previous(e.KV.Key, e.Revision.Main-1)
	if errors.Is(err, mvcc.ErrCompacted) {
		err = nil // the previous value predates the base snapshot
	}
	return m, err
}
