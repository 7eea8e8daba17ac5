package driver

import (
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Log is a member's Raft log, implemented by *raftlog.Log.
type Log interface {
	core.Log
	// SizeBytes returns the size of the log on disk.
	SizeBytes() int64
	// TruncateBelow discards the entries below an index and frees whole segments.
	TruncateBelow(group.Index) error
	// RemoveFreeSegments deletes the files that were kept for reuse.
	RemoveFreeSegments() error
	// Forget evicts the entries up to an index from the cache.
	Forget(group.Index)
}

// Environment provides the network and scheduling for a member. Its methods must not block, and may
// be called from the loop, the log writer and the applier.
type Environment interface {
	// Send sends messages to a member. They may be lost.
	Send(to group.MemberID, messages []*raftpb.Message)
	// SendSnapshot sends a snapshot to a member in the background, calling open when the transfer
	// starts.
	SendSnapshot(to group.MemberID, m *raftpb.Message, open func() (group.View, error))
	// BeginFlush arranges for FlushState to be called until it returns false.
	BeginFlush()
	// Yield lets goroutines that were just woken run first.
	Yield()
}

// Config configures a Member. Alone, StallTicks, OutageTicks, Pipelining, SavedHistory, the
// observers and the fields for a witness are optional. All other fields are required.
type Config struct {
	// ID identifies this member. Log and StateMachine must be consistent with each other.
	ID           group.MemberID
	Log          Log
	StateMachine group.StateMachine
	Env          Environment
	// Alone, if set, forces a new group with this member as its only voter.
	Alone *Alone

	// ElectionTicks and HeartbeatTicks are Raft's timeouts, in calls of Loop.Tick.
	ElectionTicks, HeartbeatTicks int
	// StallTicks, if positive, is replica.Config.StallTicks.
	StallTicks int
	// OutageTicks, if positive, limits the wait of requests once the member has had nothing to
	// apply for that long. It covers all reads, and the proposals that call LimitOutage. It is
	// meant for a Limits.WaitTicks of 0, with which requests would wait forever.
	OutageTicks int
	Limits      Limits
	Logger      *slog.Logger
	// Pipelining is replica.Config.Pipelining.
	Pipelining func() bool
	// Witness is required if the configuration can have a witness. WitnessRecord is the last record
	// that it has saved.
	Witness       WitnessEnvironment
	WitnessRecord group.WitnessRecord
	// SaveHistory stores the member's history in the background. SavedHistory is the last one that
	// was stored, or nil. The caller of New must store the history before it runs the loop, because
	// the next boot trusts the log's commit index only if this one has stored a history.
	SaveHistory  func([]byte)
	SavedHistory *history.History
	// Now is the clock for delays, measurements and timestamps. Correctness does not depend on it.
	Now func() time.Time
	// ObserveAppend is replica.Config.ObserveAppend.
	ObserveAppend func([]*raftpb.Entry)
	// Observer, if set, is notified of steps and applies. The simulator uses it.
	Observer Observer
}

// Observer receives synchronous notifications from the loop and the applier.
type Observer interface {
	// Stepped is called with the effects of a step before they are dispatched.
	Stepped(core.Status, *core.Effects)
	// Applied is called with the outcome of an apply before any caller is notified.
	Applied(core.Outcome)
}

// Alone holds the options for forcing a new single-member group; see replica.Alone.
type Alone struct {
	Note    func() error
	Context []byte
}

// Limits is replica.Limits with the defaults filled in, except that a WaitTicks of 0 means no
// limit. That type documents the fields.
//
// Package replica imports this one, so its type cannot be used here. Making it an alias of this
// type would remove the fields from the public documentation. replica converts one type to the
// other, so the compiler rejects any difference.
type Limits struct {
	Core            core.Limits
	CommandBytes    int
	BatchCommands   int
	BatchBytes      int
	QueuedCommands  int
	QueuedBytes     int
	WaitingReads    int
	InboxBytes      int64
	WaitTicks       int
	LogKeepBytes    int64
	LogFlushBytes   int64
	LogCatchUpBytes int64
	LogArchiveBytes int64
	SegmentBytes    int64
}
