package hoststate

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Options are local to a member. They never affect the result of a command, but can halt the state.
type Options struct {
	// MaxVersion is the highest application version that the program implements.
	MaxVersion uint64
	// StateHash returns the hash of the application's state. It may be nil.
	StateHash func(version uint64) uint64
	// SkipCheck exempts the member from divergence detection. StopOnDivergence halts the state if
	// it differs from that of a majority.
	SkipCheck, StopOnDivergence bool
	// PeerTrail returns a peer's State.Trail, or nil. It and Notifier are nil without a running
	// member.
	PeerTrail func(peer group.MemberID, checkpoint group.Index) []uint64
	Notifier  *Notifier
}

// Initial describes a group that is being bootstrapped. The zero value is for a state that is
// loaded from its records.
type Initial struct {
	Group    uint64
	Peers    []Peer // sorted by ID
	Versions Versions
}

// State is the replicated metadata of a group, together with this member's view of its health.
// Methods that apply, load or list records belong to the apply goroutine. The others are safe for
// concurrent use.
type State struct {
	sessions *session.Table
	changed  session.Recorder // receives modified records; may be nil
	current  atomic.Pointer[features]
	running  running
	timers   timerTable
	events   eventHistory
	effects  Effects // of the command being applied

	// The following fields are local to this member.
	opts         Options
	mismatch     atomic.Pointer[Divergence] // the first one, without StopOnDivergence
	trail        trail
	latestTime   atomic.Int64  // running.clock after the latest batch
	checkpointed chan struct{} // signaled when a checkpoint begins
	unchecked    atomic.Bool   // a checkpoint is due
	closed       atomic.Bool   // an Engine has been closed
	halted       atomic.Pointer[error]
	entry        entryInfo // of the command being applied
	// mustFlush is set when the feature level rises. The state is then flushed before any later
	// command is acknowledged, so that an older release rejects the directory even after a crash.
	mustFlush bool

	mu    sync.RWMutex // guards table
	table *MemberTable
	// onChange is called with each new table.
	onChange func(*MemberTable)
}

// entryInfo describes a Raft entry. position is the position after its batch of entries, which has
// the same configuration: a configuration change is always applied by itself.
type entryInfo struct {
	index    group.Index
	term     group.Term
	position *group.Position
}

// New returns the state before the first command.
func New(first Initial, opts Options) *State {
	s := &State{
		table: &MemberTable{Peers: first.Peers}, sessions: session.NewTable(first.Group),
		opts: opts, checkpointed: make(chan struct{}, 1),
	}
	s.timers.byName, s.timers.sooner = make(map[string]*timer), make(chan struct{}, 1)
	s.events.records, s.effects.state = make(map[uint64][]byte), s
	if first.Versions.Level > 0 {
		s.current.Store(&features{Versions: first.Versions})
		s.running.hash = firstHash
	}
	return s
}

// SetEntry identifies the entry of the following commands. pos is the position after its batch.
func (s *State) SetEntry(e *group.Entry, pos *group.Position) {
	s.entry = entryInfo{e.Index, e.Term, pos}
}

// Executor executes an application command. writes is a hash of the command's writes that does not
// depend on their order, or 0 if the storage cannot observe them.
type Executor func(command []byte) (r session.Reply, writes uint64)

// Apply executes one replicated command. run executes an application command.
func (s *State) Apply(command []byte, run Executor) session.Reply {
	if len(command) == 0 {
		return session.Reply{Err: errNoCommand}
	}
	kind, rest := command[0], command[1:]
	if kind >= kindStamped && kind <= kindConditional && s.features().Level == 0 {
		return s.halt(fmt.Errorf("%w: this member ran release 0.1.0 after the group's feature "+
			"level had risen, and has missed commands", ErrDiverged))
	}
	if kind == kindStamped {
		command, err := s.applyStamp(rest)
		if err != nil {
			return session.Reply{Err: err}
		}
		if len(command) == 1 && command[0] == kindTimer {
			return s.applyTimer(run)
		}
		if len(command) == 0 || command[0] != kindCommand && command[0] != kindNumbered &&
			command[0] != kindConditional {
			return session.Reply{Err: errMalformedCommand}
		}
		kind, rest = command[0], command[1:]
	}
	switch kind {
	case kindUpgrade:
		return s.applyUpgrade(rest)
	case kindCheckpoint:
		return s.applyCheckpoint()
	case kindReport:
		return s.applyReport(rest)
	case kindCommand:
		return s.runCommand(rest, run)
	case kindNumbered, kindConditional:
		h, rest, err := session.DecodeHeader(rest, kind == kindConditional)
		if err != nil {
			return session.Reply{Err: err}
		}
		return s.sessions.Once(h, s.Versions().Level, s.changed, func() session.Reply {
			return s.runCommand(rest, run)
		})
	case kindOpen:
		return session.Reply{Result: binary.AppendUvarint(nil, s.sessions.Open(s.changed))}
	case kindStarted:
		if s.opts.StateHash != nil { // the member has restored its state, possibly incorrectly
			s.unchecked.Store(true)
		}
		return session.Reply{}
	case kindNewGroup:
		return s.applyNewGroup(rest)
	case kindMembers:
		var c MemberChange
		if err := json.Unmarshal(rest, &c); err != nil {
			return session.Reply{Err: err}
		}
		next := s.Members().With(c)
		if s.changed != nil {
			s.changed.Set(membersKey, next.encode())
		}
		s.setMembers(next)
		return session.Reply{}
	}
	return session.Reply{Err: fmt.Errorf("unknown command kind %d: this member runs an older "+
		"version than the proposer; upgrade it", kind)}
}

// runCommand executes an application command, and records its effects.
func (s *State) runCommand(command []byte, run Executor) session.Reply {
	s.effects.open = true
	r, writes := run(command)
	writes += s.effects.finish(r.Err == nil)
	if errors.Is(r.Err, ErrLocalFailure) {
		return s.halt(fmt.Errorf("failed to apply the command at index %d: %w: fix the cause and "+
			"restart this member, which then applies the command again", s.entry.index, r.Err))
	}
	s.recordEffects(command, r, writes)
	return r
}

// EndBatch is called after a batch of entries has become visible to readers.
func (s *State) EndBatch(flush func() error) error {
	s.latestTime.Store(s.running.clock)
	s.ExposeEvents()
	s.opts.Notifier.Notify()
	if !s.mustFlush {
		return nil
	}
	s.mustFlush = false
	return flush()
}

// EndInstall is called after the snapshot at the given index has become visible to readers.
func (s *State) EndInstall(at group.Index) { s.opts.Notifier.notifyRestored(at) }

// Halt makes the state unusable: the current batch of entries fails with err and is never stored.
func (s *State) Halt(err error) error {
	s.halted.CompareAndSwap(nil, &err)
	return err
}

// halt is Halt for a command.
func (s *State) halt(err error) session.Reply { return session.Reply{Err: s.Halt(err)} }

// HaltError returns the first error passed to Halt, or nil.
func (s *State) HaltError() error {
	if err := s.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// MarkClosed makes CheckServing fail, for a storage that must not be read after it is closed.
func (s *State) MarkClosed() { s.closed.Store(true) }

// CheckServing returns an error if the state must not be served to the application.
func (s *State) CheckServing() error {
	if err := s.HaltError(); err != nil {
		return err
	}
	if s.closed.Load() {
		return replica.ErrStopped
	}
	if c := s.features().Checkpoint; c != nil && c.Conflict && s.opts.StopOnDivergence &&
		!s.opts.SkipCheck {
		return fmt.Errorf("%w: the voters differ at index %d, and no majority agrees: start the "+
			"voters that are down, or choose one member to keep and remove the others with "+
			"\"kvorum raftadmin MEMBER remove_server NAME\"", ErrDiverged, c.Index)
	}
	return nil
}
