package host

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/group"
)

// The first byte of a replicated command is its kind.
const (
	kindCommand  = 1 // application command
	kindNumbered = 2 // application command, preceded by its commandID
	kindOpen     = 3 // opens a session
	kindStarted  = 4 // records that a member has started
	kindMembers  = 5 // membership change; derived from a configuration entry, never logged
	// kindUpgrade is logged only once all members support it, and the later kinds only after it.
	kindUpgrade    = 6 // raises the feature level or the application version
	kindStamped    = 7 // time and term, followed by an application command of any kind
	kindCheckpoint = 8 // begins a checkpoint
	kindReport     = 9 // a member's hash at a checkpoint
	// kindConditional is kindNumbered with a partCounts. It requires feature level 3.
	kindConditional = 10
)

// Limits on member names and addresses.
const (
	maxNameBytes    = 256
	maxAddressBytes = 4096
)

// Peer describes a member of a group.
type Peer struct {
	// Name is the member's Config.ID.
	Name string `json:"name"`
	// ID is generated randomly at the member's first start. A replacement with the same name has a
	// different ID.
	ID MemberID `json:"id"`
	// Address is the host:port at which the member is reachable. It ends in ".invalid:0" while the
	// member is down and another member has taken its last address.
	Address string `json:"address"`
	// Learner is set for a non-voting member. Promote is set if it becomes a voter once it has
	// caught up.
	Learner bool `json:"-"`
	Promote bool `json:"promote,omitempty"`
}

// memberTable is the group's membership as of one entry. It is immutable.
type memberTable struct {
	Peers []Peer `json:"peers"` // sorted by ID
	// Removed lists the IDs of all former members.
	Removed []MemberID `json:"removed,omitempty"`
	// RestoredFrom are the groups that this one was restored from, the most recent last.
	RestoredFrom []uint64 `json:"restoredFrom,omitempty"`
	// Witness is nil if the group has never had a witness. It requires feature level 1.
	Witness *witnessctl.Setting `json:"witness,omitempty"`

	// lastSession is where session IDs start. It is set only in the first table of a new group.
	lastSession uint64
	// versions are those of a new group. They too are set only in its first table.
	versions versions
}

// memberChange is the host's payload in a Raft configuration change.
type memberChange struct {
	Set     []Peer              `json:"set,omitempty"`
	Witness *witnessctl.Setting `json:"witness,omitempty"`
	Removed []MemberID          `json:"removed,omitempty"`
}

func (b *memberTable) find(id MemberID) (Peer, bool) {
	i := slices.IndexFunc(b.Peers, func(p Peer) bool { return p.ID == id })
	if i < 0 {
		return Peer{}, false
	}
	return b.Peers[i], true
}

func (b *memberTable) named(name string) (Peer, bool) {
	i := slices.IndexFunc(b.Peers, func(p Peer) bool { return p.Name == name })
	if i < 0 {
		return Peer{}, false
	}
	return b.Peers[i], true
}

// with returns a copy of the table with c applied.
func (b *memberTable) with(c memberChange) *memberTable {
	next := &memberTable{
		Removed: append(slices.Clone(b.Removed), c.Removed...), RestoredFrom: b.RestoredFrom,
		Witness: cmp.Or(c.Witness, b.Witness),
	}
	slices.Sort(next.Removed)
	for _, p := range b.Peers {
		isSet := slices.ContainsFunc(c.Set, func(s Peer) bool { return s.ID == p.ID })
		if !isSet && !slices.Contains(c.Removed, p.ID) {
			next.Peers = append(next.Peers, p)
		}
	}
	next.Peers = append(next.Peers, c.Set...)
	slices.SortFunc(next.Peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	return next
}

// check rejects invalid or duplicate names and addresses.
func (b *memberTable) check() error {
	names, addresses := make(map[string]bool), make(map[string]bool)
	for _, p := range b.Peers {
		switch {
		case p.Name == "" || len(p.Name) > maxNameBytes || strings.ContainsAny(p.Name, "=,/\\"):
			return badChange("invalid member name %.*q: it must have 1 to 256 bytes and none of "+
				"= , / \\", maxNameBytes, p.Name)
		case names[p.Name]:
			return badChange("a member named %q already exists", p.Name)
		case p.Address == "" || len(p.Address) > maxAddressBytes:
			return badChange("member %q has no address", p.Name)
		case addresses[p.Address]:
			return badChange("two members would have the address %s", p.Address)
		}
		names[p.Name], addresses[p.Address] = true, true
	}
	return nil
}

// hostState is the metadata that this package replicates alongside the application's state: the
// member list, client sessions, the feature level and application version, the replicated clock,
// and the state hashes that detect divergence between members. Only the apply goroutine modifies
// it.
//
// It is persisted as key-value records. An in-memory state writes all records to its snapshots; an
// on-disk state writes the modified ones with each command.
type hostState struct {
	sessions sessions
	keyed    sessions // implicit sessions; see implicitSession
	changed  recorder // receives modified records; may be nil
	current  atomic.Pointer[features]
	running  running

	// The following fields are local to this member.
	maxVersion uint64
	hasher     StateHasher // may be nil
	skipCheck  atomic.Bool
	notifier   *changeNotifier
	// stopOnDivergence is Config.StopOnDivergence. Without it, mismatch is the first divergence.
	stopOnDivergence bool
	mismatch         atomic.Pointer[divergence]
	locate           func(*divergence) // finds the cause; nil without a running member
	trail            trail
	latestTime       atomic.Int64  // running.clock after the latest batch
	checkpointed     chan struct{} // signaled when a checkpoint begins
	unchecked        atomic.Bool   // a checkpoint is due
	closed           atomic.Bool   // an Engine has been closed
	halted           atomic.Pointer[error]
	entry            entryInfo // of the command being applied
	// mustFlush is set when the feature level rises. The state is then flushed before any later
	// command is acknowledged, so that an older release rejects the directory even after a crash.
	mustFlush bool

	mu    sync.RWMutex // guards table
	table *memberTable
	// onChange is called with each new table.
	onChange func(*memberTable)
}

// entryInfo describes a Raft entry. position is the position after its batch of entries, which has
// the same configuration: a configuration change is always applied by itself.
type entryInfo struct {
	index    Index
	term     group.Term
	position *group.Position
}

// recorder receives modified records.
type recorder interface {
	set(key, value []byte)
	remove(key []byte)
}

// membersKey is the key of the member table's record. Session records use other prefixes.
var membersKey = []byte("m")

func newHostState(first *memberTable) *hostState {
	l := &hostState{
		table: first, sessions: newSessions(), keyed: newSessions(),
		checkpointed: make(chan struct{}, 1),
	}
	l.sessions.last = first.lastSession
	if first.versions.Level > 0 {
		l.current.Store(&features{versions: first.versions})
		l.running.hash = firstHash
	}
	return l
}

// replace takes over the replicated records of a state that has been loaded.
func (l *hostState) replace(from *hostState) {
	from.sessions.finish()
	from.keyed.finish()
	l.sessions, l.keyed, l.running = from.sessions, from.keyed, from.running
	l.latestTime.Store(l.running.clock)
	l.current.Store(from.current.Load())
	l.unchecked.Store(l.running.hash != firstHash || l.hasher != nil)
	l.setMembers(from.table)
}

// halt makes the state unusable: the current batch of entries fails with err and is never stored.
func (l *hostState) halt(err error) reply {
	l.halted.CompareAndSwap(nil, &err)
	return reply{err: err}
}

func (l *hostState) haltError() error {
	if err := l.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// runCommand applies an application command through the watchdog, and records its effects. writes
// is where apply leaves the sum of hashWrite over its writes.
func (l *hostState) runCommand(
	w *applyWatchdog, command []byte, apply func() ([]byte, error), writes *uint64,
) reply {
	r := w.run(l.entry.index, apply)
	if errors.Is(r.err, ErrLocalFailure) {
		return l.halt(fmt.Errorf("failed to apply the command at index %d: %w: fix the cause and "+
			"restart this member, which then applies the command again", l.entry.index, r.err))
	}
	l.recordEffects(command, r, *writes)
	return r
}

// endBatch is called after a batch of entries has become visible to readers.
func (l *hostState) endBatch(flush func() error) error {
	l.latestTime.Store(l.running.clock)
	l.notifier.notify()
	if !l.mustFlush {
		return nil
	}
	l.mustFlush = false
	return flush()
}

func (l *hostState) members() *memberTable {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.table
}

func (l *hostState) setMembers(b *memberTable) {
	l.mu.Lock()
	l.table = b
	follow := l.onChange
	l.mu.Unlock()
	if follow != nil {
		follow(b)
	}
}

// watchMembers calls f with the current table and with each later one.
func (l *hostState) watchMembers(f func(*memberTable)) {
	l.mu.Lock()
	l.onChange = f
	b := l.table
	l.mu.Unlock()
	f(b)
}

// reply is the result of a command. The Results of an entry are of type *reply.
type reply struct {
	result []byte
	err    error
	// at is the index of the command's entry. It is not stored in the session, so a retry gets its
	// own index.
	at Index
	// part is the part number under which the result of a numbered command is cached.
	part uint64
}

// apply executes one replicated command. run executes an application command.
func (l *hostState) apply(command []byte, run func([]byte) reply) reply {
	if len(command) == 0 {
		return reply{err: errNoCommand}
	}
	kind, rest := command[0], command[1:]
	if kind >= kindStamped && kind <= kindConditional && l.features().Level == 0 {
		return l.halt(fmt.Errorf("%w: this member ran release 0.1.0 after the group's feature "+
			"level had risen, and has missed commands", ErrDiverged))
	}
	if kind == kindStamped {
		command, err := l.applyStamp(rest)
		if err != nil {
			return reply{err: err}
		}
		if len(command) == 0 || command[0] != kindCommand && command[0] != kindNumbered &&
			command[0] != kindConditional {
			return reply{err: errMalformedCommand}
		}
		kind, rest = command[0], command[1:]
	}
	switch kind {
	case kindUpgrade:
		return l.applyUpgrade(rest)
	case kindCheckpoint:
		return l.applyCheckpoint()
	case kindReport:
		return l.applyReport(rest)
	case kindCommand:
		return run(rest)
	case kindNumbered, kindConditional:
		n, examined, rest, err := decodeNumbered(kind, rest)
		if err != nil {
			return reply{err: err}
		}
		table, level := &l.sessions, l.features().Level
		if level >= 2 && n.session&implicitBit != 0 {
			table = &l.keyed
			table.ensure(n.session, l.changed)
		}
		return table.once(n, examined, level, l.changed, func() reply { return run(rest) })
	case kindOpen:
		return reply{result: binary.AppendUvarint(nil, l.sessions.open(l.changed))}
	case kindStarted:
		if l.hasher != nil { // the member has restored its state, possibly incorrectly
			l.unchecked.Store(true)
		}
		return reply{}
	case kindNewGroup:
		return l.applyNewGroup(rest)
	case kindMembers:
		var c memberChange
		if err := json.Unmarshal(rest, &c); err != nil {
			return reply{err: err}
		}
		next := l.members().with(c)
		if l.changed != nil {
			l.changed.set(membersKey, next.encode())
		}
		l.setMembers(next)
		return reply{}
	}
	return reply{err: fmt.Errorf("unknown command kind %d: this member runs an older version "+
		"than the proposer; upgrade it", kind)}
}

func (b *memberTable) encode() []byte {
	out, err := json.Marshal(b)
	if err != nil {
		panic(err) // cannot fail for strings and integers
	}
	return out
}

// each calls f with every record.
func (l *hostState) each(f func(key, value []byte) error) error {
	if err := f(membersKey, l.members().encode()); err != nil {
		return err
	}
	if now := l.features(); now.Level > 0 {
		if err := f(featuresKey, now.encode()); err != nil {
			return err
		}
		if err := f(runningKey, l.running.append(nil)); err != nil {
			return err
		}
	}
	if err := f(lastKey, binary.AppendUvarint(nil, l.sessions.last)); err != nil {
		return err
	}
	if err := l.sessions.each(f); err != nil {
		return err
	}
	return l.keyed.each(f)
}

// load restores a record produced by each. Pass the state to replace after the last one.
func (l *hostState) load(key, value []byte) error {
	switch string(key) {
	case string(featuresKey):
		return l.loadFeatures(value)
	case string(runningKey):
		return l.loadRunning(value)
	}
	if len(key) >= 9 && binary.BigEndian.Uint64(key[1:])&implicitBit != 0 {
		return l.keyed.load(key, value)
	}
	if string(key) != string(membersKey) {
		return l.sessions.load(key, value)
	}
	b := new(memberTable)
	if err := json.Unmarshal(value, b); err != nil {
		return fmt.Errorf("decode member table: %w", err)
	}
	l.setMembers(b)
	return nil
}

// memberCommand returns the command that applies a configuration change to the member table.
func memberCommand(c *group.ConfigChange) [][]byte {
	var change memberChange
	// already validated, or empty when leaving a joint configuration
	_ = json.Unmarshal(c.Change.Context, &change)
	change.Removed = c.Removed()
	if len(change.Removed)+len(change.Set) == 0 && change.Witness == nil {
		return nil
	}
	b, err := json.Marshal(change)
	if err != nil {
		panic(err)
	}
	return [][]byte{append([]byte{kindMembers}, b...)}
}

// checkMembers rejects a change that would leave a member without a unique name and address.
func (l *hostState) checkMembers(c *group.ConfigChange) error {
	var change memberChange
	if len(c.Change.Context) > 0 {
		if err := json.Unmarshal(c.Change.Context, &change); err != nil {
			return badChange("%w", err)
		}
	}
	change.Removed = c.Removed()
	next := l.members().with(change)
	for _, id := range c.Config.Members() {
		if _, known := next.find(id); !known {
			return badChange("member %s has no name and no address", id)
		}
	}
	return next.check()
}

var errNoCommand = errors.New("empty command")
