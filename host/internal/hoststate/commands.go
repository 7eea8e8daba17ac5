package hoststate

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica/group"
)

// The first byte of a replicated command is its kind.
const (
	kindCommand  = 1 // application command
	kindNumbered = 2 // application command, preceded by its session.Header
	kindOpen     = 3 // opens a session
	kindStarted  = 4 // records that a member has started
	kindMembers  = 5 // membership change; derived from a configuration entry, never logged
	// kindUpgrade is logged only once all members support it, and the later kinds only after it.
	kindUpgrade    = 6 // raises the feature level or the application version
	kindStamped    = 7 // time and term, followed by an application command of any kind
	kindCheckpoint = 8 // begins a checkpoint
	kindReport     = 9 // a member's hash at a checkpoint
	// kindConditional is kindNumbered with a conditional header. It requires feature level 3.
	kindConditional = 10
	// kindTimer follows a stamp, and fires the earliest timer if it is due. It requires level 4.
	kindTimer = 11
)

// kindNewGroup is the command that starts a new group. It is applied offline and never logged.
const kindNewGroup = 255

// AppendCommand appends an application command that is applied each time it is proposed.
func AppendCommand(b, command []byte) []byte { return append(append(b, kindCommand), command...) }

// AppendNumbered appends an application command that is applied exactly once.
func AppendNumbered(b []byte, h session.Header, command []byte) []byte {
	kind := byte(kindNumbered)
	if h.Conditional {
		kind = kindConditional
	}
	return append(h.Append(append(b, kind)), command...)
}

// StampBytes is the size of the prefix that AppendStamp writes, without a term.
const StampBytes = 1 + 8 + 1

// AppendStamp appends the prefix that gives a command its time and, unless term is 0, restricts it
// to entries of that term.
func AppendStamp(b []byte, now time.Time, term uint64) []byte {
	b = binary.BigEndian.AppendUint64(append(b, kindStamped), uint64(now.UnixNano()))
	return binary.AppendUvarint(b, term)
}

// AppendTimer appends the command that fires a timer to the result of AppendStamp.
func AppendTimer(stamp []byte) []byte { return append(stamp, kindTimer) }

// OpenCommand opens a session. Its result is the session ID, as an unsigned varint.
func OpenCommand() []byte { return []byte{kindOpen} }

// StartedCommand records that a member has started.
func StartedCommand() []byte { return []byte{kindStarted} }

// CheckpointCommand begins a checkpoint, unless one is open.
func CheckpointCommand() []byte { return []byte{kindCheckpoint} }

// ReportCommand reports a member's hash at c. overdue declares a conflict if the voters differ,
// without waiting for the missing reports.
func ReportCommand(c *Checkpoint, from group.MemberID, hash uint64, overdue bool) []byte {
	flag := uint64(0)
	if overdue {
		flag = 1
	}
	return encodeCommand(kindReport, uint64(c.Index), uint64(from), hash, flag)
}

// UpgradeCommand raises the group to v, unless the membership has changed since configIndex.
func UpgradeCommand(v Versions, configIndex group.Index, now time.Time) []byte {
	return encodeCommand(kindUpgrade, v.Level, v.Version, uint64(configIndex),
		uint64(now.UnixNano()))
}

// MemberCommand returns the command that applies a configuration change to the member table.
func MemberCommand(c *group.ConfigChange) [][]byte {
	var change MemberChange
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

func encodeCommand(kind byte, numbers ...uint64) []byte {
	b := []byte{kind}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}
