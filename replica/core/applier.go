package core

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/group"
)

// Applier applies committed entries to a state machine. Apply must be called by one goroutine at a
// time, but a LogWriter may concurrently install a snapshot. Position is safe for concurrent use.
type Applier struct {
	self     group.MemberID
	boot     uint64
	state    group.StateMachine
	keepSelf bool // skip changes that would remove this member; see BeginAlone
	// repairable is state, or nil if that does not implement the interface.
	repairable Repairable

	flushing sync.Mutex // held by Flush and install; acquired before mu

	mu      sync.Mutex // makes Apply and install mutually exclusive
	pos     atomic.Pointer[group.Position]
	entries []group.Entry // reused between calls
}

// Outcome is the result of Applier.Apply.
type Outcome struct {
	// Applied is the event to pass to Core.Step.
	Applied Applied
	// Batches holds the results of the batches that this member proposed.
	Batches []AppliedBatch
	// Changes holds the results of the configuration changes that this member proposed.
	Changes []AppliedChange
	// Skipped counts the batches that were ignored because they were duplicates or out of order, or
	// because their proposer has since restarted or been removed.
	Skipped int
}

// AppliedBatch is a locally proposed batch with one result per command.
type AppliedBatch struct {
	Seq     uint64
	Results []any
}

// configChange is an applied configuration entry that the Core must pass to Raft.
type configChange struct {
	index  group.Index
	change *raftpb.ConfChangeV2
	config group.Configuration
}

// NewApplier returns an applier that resumes at the state machine's position. If the log records a
// snapshot that was accepted but not installed before a crash, NewApplier installs it.
func NewApplier(self group.MemberID, log Log, state group.StateMachine) (*Applier, error) {
	a := &Applier{self: self, boot: log.Boot(), state: state}
	a.repairable, _ = state.(Repairable)
	pos := state.Position()
	a.pos.Store(&pos)
	var err error
	if snap := log.Snapshot(); snap.Index > pos.Index {
		_, err = a.install(&raftpb.SnapshotMetadata{
			Index: new(uint64(snap.Index)), Term: new(uint64(snap.Term)),
		})
	}
	if a.Failure() != nil { // the failed state may have included the snapshot
		err = a.skipToLog(log)
	}
	return a, err
}

// Flush makes the state durable. It may run concurrently with Apply, but excludes snapshot
// installation, because the flushed state could otherwise overwrite the snapshot.
func (a *Applier) Flush() error {
	a.flushing.Lock()
	defer a.flushing.Unlock()
	return a.state.Flush()
}

// Position returns the position of the last applied entry. It does not wait for a running Apply.
func (a *Applier) Position() group.Position { return *a.pos.Load() }

// Apply applies the entries in applies, combining them into as few state machine writes as their
// size allows. An error other than ErrStateFailed is fatal to the member.
func (a *Applier) Apply(applies []Apply) (Outcome, error) { return a.run(applies, false) }

// ApplyQuick is like Apply for a few small entries that contain no configuration change. It applies
// them only if the state machine considers them cheap (see group.QuickApplier and group.Quick).
// Otherwise it does nothing and returns false.
func (a *Applier) ApplyQuick(apply Apply) (out Outcome, applied bool, err error) {
	switch a.state.(type) {
	case group.QuickApplier, group.Quick:
	default:
		return out, false, nil // avoid decoding the entries
	}
	out, err = a.run([]Apply{apply}, true)
	if errors.Is(err, errNotQuick) {
		return out, false, nil
	}
	return out, err == nil, err
}

// errNotQuick indicates that the state machine declined to apply entries on the fast path.
var errNotQuick = errors.New("entries are too expensive to apply inline")

func (a *Applier) run(applies []Apply, quick bool) (Outcome, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var out Outcome
	r := applyRun{Applier: a, out: &out, quick: quick}
	r.begin()
	first := r.next.Index
	for _, ap := range applies {
		for _, e := range ap.message.GetEntries() {
			if group.Index(e.GetIndex()) <= first {
				continue // already covered by an installed snapshot
			}
			if err := r.add(e); err != nil {
				return Outcome{}, err
			}
		}
		out.Applied.Messages = append(out.Applied.Messages, ap.message.GetResponses()...)
	}
	if err := r.end(); err != nil {
		return Outcome{}, err
	}
	for _, done := range out.Changes {
		out.Applied.Decided = append(out.Applied.Decided, done.Seq)
	}
	out.Applied.Position = a.Position()
	return out, nil
}

// applyRun collects the entries for one state machine write. A configuration change gets a write of
// its own, because its outcome depends on the state after all preceding entries.
type applyRun struct {
	*Applier
	next  group.Position
	out   *Outcome
	bytes int  // total size of the collected entries
	quick bool // apply only if the entries are cheap
}

// writeBytes is the size at which a write is issued. Readers wait for a write to finish, and
// storage engines handle several small writes better than one large one.
const writeBytes = 2 << 20

func (r *applyRun) begin() {
	r.next = r.Position()
	sessions := maps.Clone(r.next.Sessions)
	if sessions == nil {
		sessions = make(map[group.MemberID]group.Session)
	}
	r.next.Sessions = sessions
	r.entries, r.bytes = r.entries[:0], 0
}

func (r *applyRun) add(e *raftpb.Entry) error {
	if e.GetType() == raftpb.EntryNormal {
		entry, err := r.decode(&r.next, e, r.out)
		if err != nil {
			return err
		}
		r.entries = append(r.entries, entry)
		if r.bytes += len(e.GetData()); r.bytes >= writeBytes {
			err = r.end()
			r.begin()
		}
		return err
	}
	if err := r.end(); err != nil {
		return err
	}
	r.begin()
	if err := r.addChange(e); err != nil {
		return err
	}
	err := r.end() // apply the change by itself
	r.begin()
	return err
}

// end applies the collected entries and records the local results.
func (r *applyRun) end() error {
	if len(r.entries) == 0 {
		return nil
	}
	err := r.write()
	if errors.Is(err, errNotQuick) {
		return err
	}
	if err != nil {
		kind := ErrBroken
		if r.Failure() != nil {
			kind = ErrStateFailed
		}
		return fmt.Errorf("%w: apply entries %d-%d: %w", kind,
			r.entries[0].Index, r.next.Index, err)
	}
	pos := r.next
	r.pos.Store(&pos)
	for i := range r.entries {
		e := &r.entries[i]
		switch {
		case !e.Local:
		case e.Config == nil:
			r.out.Batches = append(r.out.Batches, AppliedBatch{
				Seq: e.Origin.Seq, Results: e.Results,
			})
		default:
			done := AppliedChange{Seq: e.Origin.Seq}
			if len(e.Results) > 0 {
				done.Result = e.Results[0]
			}
			r.out.Changes = append(r.out.Changes, done)
		}
	}
	clear(r.entries)
	r.entries = r.entries[:0]
	return nil
}

// write passes the collected entries to the state machine.
func (r *applyRun) write() error {
	if !r.quick {
		return r.state.Apply(r.entries, r.next)
	}
	switch state := r.state.(type) {
	case group.QuickApplier:
		if applied, err := state.ApplyQuick(r.entries, r.next); err != nil || applied {
			return err
		}
	case group.Quick:
		if areQuick(state, r.entries) {
			return r.state.Apply(r.entries, r.next)
		}
	}
	return errNotQuick
}

func areQuick(state group.Quick, entries []group.Entry) bool {
	for i := range entries {
		for _, command := range entries[i].Commands {
			if !state.Quick(command) {
				return false
			}
		}
	}
	return true
}

// decode converts a log entry to a state machine entry and advances next past it. A skipped batch
// yields an entry without commands.
func (a *Applier) decode(next *group.Position, e *raftpb.Entry, out *Outcome) (group.Entry, error) {
	entry, err := advance(next, e)
	if err != nil || len(e.GetData()) == 0 {
		return entry, err // a new leader's empty entry
	}
	b, err := group.DecodeBatch(e.GetData())
	if err != nil {
		return entry, fmt.Errorf("%w: entry %d: %w", ErrBroken, entry.Index, err)
	}
	if b.Origin.TakenOver() {
		entry.Commands = b.Commands
		return entry, nil
	}
	if next.Seen(b.Origin) || !next.Config.Contains(b.Origin.Member) {
		out.Skipped++
		return entry, nil
	}
	local := b.Origin.Member == a.self && b.Origin.Boot == a.boot
	if b.Pipelined && !next.IsNext(b.Origin) {
		// Applying it would make its predecessor look like a duplicate (invariant R31).
		out.Skipped++
		if local {
			out.Applied.OutOfOrder = max(out.Applied.OutOfOrder, b.Origin.Seq)
		}
		return entry, nil
	}
	next.Sessions[b.Origin.Member] = group.Session{Boot: b.Origin.Boot, Seq: b.Origin.Seq}
	entry.Origin, entry.Commands, entry.Local = b.Origin, b.Commands, local
	return entry, nil
}

// advance updates the position to that of e, which must directly follow it.
func advance(next *group.Position, e *raftpb.Entry) (group.Entry, error) {
	entry := group.Entry{Index: group.Index(e.GetIndex()), Term: group.Term(e.GetTerm())}
	if entry.Index != next.Index+1 {
		return entry, fmt.Errorf("%w: committed entry %d does not follow entry %d", ErrBroken,
			entry.Index,
			next.Index)
	}
	next.Index, next.Term = entry.Index, entry.Term
	return entry, nil
}

// addChange decides the outcome of a configuration change. A rejected change becomes a no-op entry
// and is not passed to Raft.
func (r *applyRun) addChange(e *raftpb.Entry) error {
	at := r.next
	entry, err := advance(&r.next, e)
	if err != nil {
		return err
	}
	defer func() { r.entries = append(r.entries, entry) }()
	change, err := configChangeOf(e)
	if err != nil {
		return fmt.Errorf("%w: configuration entry %d: %w", ErrBroken, entry.Index, err)
	}
	if change.LeaveJoint() {
		if at.Config.IsJoint() {
			config, err := nextConfiguration(at.Config, change)
			if err != nil {
				return fmt.Errorf("%w: configuration entry %d: %w", ErrBroken, entry.Index, err)
			}
			if r.keepSelf && !config.Contains(r.self) {
				return nil
			}
			r.configure(&entry, change, config, group.Reconfiguration{})
		}
		return nil
	}
	proposed, err := group.DecodeChange(e.GetData())
	if err != nil {
		return nil // ignored: members never propose such an entry, and leaders reject it
	}
	if proposed.Origin.TakenOver() {
		return r.addImportedChange(&entry, change, proposed.Reconfiguration)
	}
	local := proposed.Origin.Member == r.self && proposed.Origin.Boot == r.boot
	if at.ConfigIndex != proposed.If {
		if local {
			err := fmt.Errorf("%w: it is now at index %d, but the change expected index %d",
				group.ErrConfigChanged, at.ConfigIndex, proposed.If)
			r.out.Changes = append(r.out.Changes, AppliedChange{Seq: proposed.Origin.Seq, Err: err})
		}
		return nil
	}
	// Advance ConfigIndex whether or not the change is accepted, so that a duplicate of it that is
	// still in flight fails its precondition.
	r.next.ConfigIndex = entry.Index
	config, err := decideChange(at, proposed.Reconfiguration, change)
	if r.keepSelf && !config.Contains(r.self) {
		return nil
	}
	if err == nil {
		err = r.state.CheckConfig(&group.ConfigChange{
			Before: at.Config, Config: config, Change: proposed.Reconfiguration,
		})
	}
	if err != nil {
		if local {
			r.out.Changes = append(r.out.Changes, AppliedChange{Seq: proposed.Origin.Seq, Err: err})
		}
		return nil
	}
	entry.Origin, entry.Local = proposed.Origin, local
	r.configure(&entry, change, config, proposed.Reconfiguration)
	return nil
}

// addImportedChange applies a configuration change from an imported log, where members may join
// directly as voters. It leaves ConfigIndex unchanged, because a member whose imported state
// already includes the change does not know its index.
func (r *applyRun) addImportedChange(
	entry *group.Entry, change *raftpb.ConfChangeV2, requested group.Reconfiguration,
) error {
	now := r.next.Config
	config, err := nextConfiguration(now, change)
	if err == nil {
		err = r.state.CheckConfig(&group.ConfigChange{Before: now, Config: config,
			Change: requested})
	}
	if err != nil || r.keepSelf && !config.Contains(r.self) {
		return nil //nolint:nilerr // every member rejects it deterministically
	}
	at := r.next.ConfigIndex
	r.configure(entry, change, config, requested)
	r.next.ConfigIndex = at
	return nil
}

// configure makes config the configuration as of entry.
func (r *applyRun) configure(
	entry *group.Entry, change *raftpb.ConfChangeV2, config group.Configuration,
	requested group.Reconfiguration,
) {
	entry.Config = &group.ConfigChange{Before: r.next.Config, Config: config, Change: requested}
	r.next.Config, r.next.ConfigIndex = config, entry.Index
	for _, id := range entry.Config.Removed() {
		delete(r.next.Sessions, id) // their batches are skipped from now on
	}
	r.out.Applied.Changes = append(r.out.Applied.Changes, configChange{
		index: entry.Index, change: change, config: config,
	})
}

func configChangeOf(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	if e.GetType() == raftpb.EntryConfChange {
		var v1 raftpb.ConfChange
		if err := proto.Unmarshal(e.GetData(), &v1); err != nil {
			return nil, err
		}
		return v1.AsV2(), nil
	}
	var v2 raftpb.ConfChangeV2
	if err := proto.Unmarshal(e.GetData(), &v2); err != nil {
		return nil, err
	}
	return &v2, nil
}

// install replaces the state with the staged snapshot, which the log must already record durably.
func (a *Applier) install(meta *raftpb.SnapshotMetadata) (group.Position, error) {
	a.flushing.Lock()
	defer a.flushing.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	want := group.Position{Index: group.Index(meta.GetIndex()), Term: group.Term(meta.GetTerm())}
	if err := a.state.Install(want); err != nil {
		hint := ""
		if errors.Is(err, group.ErrNotStaged) {
			hint = "; remove this member from the cluster and add it again"
		}
		return want, fmt.Errorf("%w: install snapshot at index %d: %w%s", ErrBroken,
			want.Index, err, hint)
	}
	pos := a.state.Position()
	if pos.Index != want.Index || pos.Term != want.Term {
		return pos,
			fmt.Errorf("%w: the installed snapshot is at index %d term %d, but the Raft log "+
				"expects index %d term %d",
				ErrBroken, pos.Index, pos.Term, want.Index, want.Term)
	}
	a.pos.Store(&pos)
	return pos, nil
}
