package host

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/util/varint"
)

// featureLevel is the highest feature level that this release supports. At level 0, a group logs
// and stores only what release 8451e20 can read. Level 1 adds application versions, timestamps,
// term fencing, checkpoints and pipelining. Level 2 adds implicit sessions, and matches retried
// commands by their content. Level 3 adds kindConditional.
const featureLevel = 3

// ErrVersion is returned, wrapped, by Open, Member.Err and Recall if the program is older than the
// group: the group's version exceeds the state machine's MaxVersion, or the group requires a newer
// release of this package.
var ErrVersion = errors.New("this program is older than its group")

// CommandInfo describes the command that is being applied. It is the same on all members, in a
// replay after a crash, and in Recall, so Apply may depend on it.
type CommandInfo struct {
	// Index is the index of the command's Raft entry; see Indexed.
	Index Index
	// Time is the time in UTC at which the command was proposed, by the proposing member's clock,
	// or the Time of the previous command if that is later. It never decreases. A clock that is
	// more than a minute away from those of most voters is not used. If Time gets that far ahead
	// anyway, it keeps its lead and continues to pass at the normal rate.
	//
	// It is the zero Time while the group is compatible with release 8451e20 (see
	// ErrUpgradePending), and never zero if Version is not.
	Time time.Time
	// Version is the group's application version; see Versioned.
	Version uint64
}

// Informed is an optional interface for a StateMachine that needs the time or the application
// version of each command. An on-disk state uses Batch.Time and Batch.Version.
type Informed interface {
	// SetCommandInfo is called before each Apply.
	SetCommandInfo(info CommandInfo)
}

// Versioned is an optional interface for a StateMachine whose behavior changes between releases.
// An on-disk state sets Disk.MaxVersion.
//
// A group has a replicated application version, which never decreases. It rises to the lowest
// MaxVersion of the members, including learners, once all of them are running and connected; see
// Config.HoldUpgrade. Apply must behave as the older program did until CommandInfo.Version reaches
// the version that introduced a change. A member whose MaxVersion is below the group's version
// stops with ErrVersion.
type Versioned interface {
	// MaxVersion returns the highest application version that the program implements. It must be
	// constant. A state machine without this method implements version 0.
	MaxVersion() uint64
}

// Version returns the group's application version as of the last command applied on this member.
// It is 0 until the member has a group. See Versioned.
func (m *Member) Version() uint64 {
	if m.replicaOrNil() == nil {
		return 0
	}
	return m.state.records().features().Version
}

// versions is a feature level and an application version.
type versions struct {
	Level   uint64 `json:"level"`
	Version uint64 `json:"version,omitempty"`
}

func (v versions) exceeds(other versions) bool {
	return v.Level > other.Level || v.Version > other.Version
}

// features is the record of a group at level 1 or above. It is immutable. Release 8451e20 fails to
// load a state that has this record.
type features struct {
	versions
	Checkpoint *checkpoint `json:"checkpoint,omitempty"` // nil once it is settled
}

// running is the part of the host's state that every application command changes.
type running struct {
	clock int64  // time of the latest command, in Unix nanoseconds
	hash  uint64 // of the commands since the last checkpoint, or unknownHash
}

// Keys of the records for features and running. They exist only at level 1 and above.
var (
	featuresKey = []byte("f")
	runningKey  = []byte("c")
)

func (r running) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(r.clock)), r.hash)
}

func (l *hostState) loadRunning(value []byte) error {
	if len(value) != 16 {
		return fmt.Errorf("the record of the clock has %d bytes, expected 16", len(value))
	}
	l.running = running{int64(binary.BigEndian.Uint64(value)), binary.BigEndian.Uint64(value[8:])}
	return nil
}

func (f *features) encode() []byte {
	out, err := json.Marshal(f)
	if err != nil {
		panic(err) // cannot fail for integers
	}
	return out
}

func (l *hostState) loadFeatures(value []byte) error {
	f := new(features)
	if err := json.Unmarshal(value, f); err != nil {
		return fmt.Errorf("decode the feature level: %w", err)
	}
	if err := l.checkSupported(f.versions); err != nil {
		return err
	}
	l.current.Store(f)
	return nil
}

var levelZero = new(features)

func (l *hostState) features() *features {
	if f := l.current.Load(); f != nil {
		return f
	}
	return levelZero
}

func (l *hostState) setFeatures(f features) {
	if l.changed != nil {
		l.changed.set(featuresKey, f.encode())
	}
	l.current.Store(&f)
}

func (l *hostState) checkSupported(v versions) error {
	switch {
	case v.Level > featureLevel:
		return fmt.Errorf("%w: the group is at feature level %d, but this release of package host "+
			"supports only level %d: run the program that the other members run", ErrVersion,
			v.Level, featureLevel)
	case v.Version > l.maxVersion:
		return fmt.Errorf("%w: the group is at application version %d, but this program's "+
			"MaxVersion is %d: run a program that supports version %d", ErrVersion, v.Version,
			l.maxVersion, v.Version)
	}
	return nil
}

// info describes the current command.
func (l *hostState) info() CommandInfo {
	info := CommandInfo{Index: l.entry.index, Version: l.features().Version}
	if l.running.clock != 0 {
		info.Time = time.Unix(0, l.running.clock).UTC()
	}
	return info
}

// upgradeCommand raises the group to v, unless the membership has changed since configIndex.
func upgradeCommand(v versions, configIndex Index, now time.Time) []byte {
	return encodeCommand(kindUpgrade, v.Level, v.Version, uint64(configIndex),
		uint64(now.UnixNano()))
}

func encodeCommand(kind byte, numbers ...uint64) []byte {
	b := []byte{kind}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

var errMalformedCommand = errors.New("malformed command")

func (l *hostState) applyUpgrade(rest []byte) reply {
	d := varint.Decoder{Rest: rest}
	to := versions{Level: d.Uint(), Version: d.Uint()}
	configIndex, now := Index(d.Uint()), int64(d.Uint())
	if !d.Done() || to.Level == 0 {
		return reply{err: errMalformedCommand}
	}
	next := *l.features()
	if configIndex != l.entry.position.ConfigIndex || !to.exceeds(next.versions) {
		return reply{}
	}
	if err := l.checkSupported(to); err != nil {
		return l.halt(err)
	}
	if next.Level == 0 {
		l.running.hash = firstHash
	}
	l.running.clock = max(l.running.clock, now)
	l.mustFlush = l.mustFlush || to.Level > next.Level
	next.versions = versions{max(next.Level, to.Level), max(next.Version, to.Version)}
	l.setFeatures(next)
	return reply{}
}

// stampBytes is the size of the prefix that appendStamp writes, without a term.
const stampBytes = 1 + 8 + 1

// appendStamp appends the prefix that gives a command its time and, unless term is 0, restricts it
// to entries of that term.
func appendStamp(b []byte, now time.Time, term uint64) []byte {
	b = binary.BigEndian.AppendUint64(append(b, kindStamped), uint64(now.UnixNano()))
	return binary.AppendUvarint(b, term)
}

// applyStamp applies a prefix written by appendStamp, and returns the command that follows it.
func (l *hostState) applyStamp(b []byte) (command []byte, err error) {
	if len(b) < 8 {
		return nil, errMalformedCommand
	}
	term, n := binary.Uvarint(b[8:])
	switch {
	case n <= 0:
		return nil, errMalformedCommand
	case term != 0 && term != uint64(l.entry.term):
		return nil, ErrLeadershipLost
	}
	l.running.clock = max(l.running.clock, int64(binary.BigEndian.Uint64(b)))
	return b[8+n:], nil
}
