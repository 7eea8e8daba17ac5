package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Config configures a Member. ID, Dir, StateMachine and Transport are required.
type Config struct {
	ID MemberID
	// Cluster identifies the group. Open rejects a log that belongs to another cluster.
	Cluster uint64
	// FS is the file system for the log. The default is vfs.Default.
	FS vfs.FS
	// Dir is the directory for the log. It is created along with the log. Open resolves a
	// relative path, so a later change of the working directory has no effect.
	Dir string
	// Create allows Open to create a log, starting at the state machine's position, if none exists.
	// Otherwise a missing log is an error, because a member that has forgotten its vote could vote
	// twice in a term.
	Create bool

	// Alone, if not nil, forces a new group with this member as its only voter, regardless of the
	// other members' data. Use it to recover from a permanent loss of quorum.
	Alone *Alone

	// StateMachine is the replicated state machine. At the first start, its position supplies the
	// initial configuration. The Member closes it.
	StateMachine group.StateMachine
	// Transport carries messages to the other members. The Member starts and closes it.
	Transport transport.Transport

	// TickInterval is the duration of a tick, the unit of ElectionTicks and HeartbeatTicks.
	TickInterval time.Duration
	// ElectionTicks is the election timeout in ticks.
	ElectionTicks int
	// HeartbeatTicks is the heartbeat interval in ticks. It must be less than ElectionTicks.
	HeartbeatTicks int
	// StallTicks is how long a committed entry may wait for the state machine although a peer has
	// applied it. A leader then transfers leadership to such a peer; see also Member.ApplyStall.
	// The limit grows by twice the peer's own delay, so a command that is slow on all members moves
	// nothing. The default is ten election timeouts. A negative value disables both.
	StallTicks int

	// Pipelining, if set, reports whether the member may have several batches in flight and let
	// followers commit without waiting for the leader. A write then takes one round trip at any
	// member of three, regardless of other writes.
	//
	// Both use log entries and messages that release 8451e20 cannot read. Pipelining must return
	// true only if no member runs that release or will be rolled back to it, and must then keep
	// returning true. A new group can always return true. An existing group can record the decision
	// in its state machine after a rolling upgrade. Members need not switch at the same time.
	//
	// It is called on the event loop, concurrently with the state machine's methods, and must not
	// block.
	Pipelining func() bool

	// RenameSegments is raftlog.Options.RenameSegments. It is called concurrently with the state
	// machine's methods, and must not block.
	RenameSegments func() bool

	// AwaitSpace is raftlog.Options.AwaitSpace. Close waits until it returns.
	AwaitSpace func(cause error) (mustRetry bool)

	// UnsafeNoSync acknowledges commands without syncing the log while this member is the only one
	// of its group. They survive the end of the process, but a crash of the machine can lose the
	// newest. Everything is synced before another member is added.
	//
	// The state machine must call Member.SyncLog before it makes applied entries durable.
	// Otherwise, it can be ahead of the log after such a crash, and Open fails.
	UnsafeNoSync bool

	// Witness returns the store that holds the record of a witness in the group's configuration;
	// see the package documentation. It is called before every call on the store, from any
	// goroutine, and possibly shortly after Close. If it is nil or fails, the witness is reported
	// as unreachable.
	Witness func(id MemberID) (WitnessStore, error)

	Limits Limits
	Logger *slog.Logger

	// ObserveSync, if set, receives the duration of each log sync. It is called on the log writer's
	// goroutine and must return quickly.
	ObserveSync func(time.Duration)
	// ObserveWrite is like ObserveSync for one in every raftlog.WritesMeasured writes.
	ObserveWrite func(time.Duration)
	// ObserveAppend, if set, receives the entries that this member appends as the leader, before
	// any member can commit them. It is called on the event loop, must return quickly, and must not
	// modify the entries.
	ObserveAppend func([]*raftpb.Entry)
}

// Alone holds the options for forcing a new single-member group, like etcd's --force-new-cluster.
type Alone struct {
	// Note is called after validation and before anything is changed. Once it returns nil, the
	// operation cannot be undone, and every Open must be given an Alone until one succeeds. Note
	// must record that requirement durably.
	Note func() error
	// Context is passed to the state machine, like Reconfiguration.Context.
	Context []byte
}

// Limits bounds a member's queues and log. Zero fields select the defaults.
type Limits struct {
	// Core bounds the data that the Raft protocol has in flight.
	Core core.Limits
	// CommandBytes limits the size of a command. Propose returns ErrTooLarge for a larger one. It
	// must not exceed MaxCommandBytes.
	CommandBytes int
	// BatchCommands and BatchBytes limit the batch that forms one log entry. A batch always has
	// space for one command. They are capped at group.MaxBatchCommands and MaxCommandBytes, since
	// other members could not read a larger entry.
	BatchCommands int
	BatchBytes    int
	// QueuedCommands and QueuedBytes limit the commands waiting to be proposed. Beyond them,
	// Propose returns ErrOverloaded. An empty queue always accepts one command.
	QueuedCommands int
	QueuedBytes    int
	// WaitingReads limits the number of concurrent reads. Beyond it, Read returns ErrOverloaded.
	WaitingReads int
	// InboxBytes limits the peer messages waiting to be processed. Further messages are dropped, as
	// if lost in the network. An empty inbox always accepts one delivery.
	InboxBytes int64
	// WaitTicks, if set, limits how long a proposal or read waits, regardless of its context.
	// Unlike a context deadline, it needs no timer per request.
	//
	// By default, a request waits until its deadline. A request without a deadline fails after
	// DefaultWaitTicks in which the group has committed nothing, as it does without a quorum. A
	// negative value removes that limit.
	WaitTicks int
	// LogKeepBytes is the amount of log retained for lagging followers even if the local state
	// machine no longer needs it.
	LogKeepBytes int64
	// LogFlushBytes is the log size at which the state machine is flushed so that the log can be
	// truncated.
	LogFlushBytes int64
	// LogCatchUpBytes limits the log retained for members that are receiving a snapshot or catching
	// up after one. If the snapshot is larger, its size is the limit.
	LogCatchUpBytes int64
	// LogArchiveBytes limits the log retained for entries that have not been archived.
	LogArchiveBytes int64
	// SegmentBytes is the size of a log segment.
	SegmentBytes int64
}

// Default values for Config and Limits.
const (
	DefaultTickInterval   = 100 * time.Millisecond
	DefaultElectionTicks  = 10
	DefaultHeartbeatTicks = 1

	DefaultCommandBytes    = 16 << 20
	DefaultBatchCommands   = 4096
	DefaultBatchBytes      = 1 << 20
	DefaultQueuedCommands  = 1 << 17
	DefaultQueuedBytes     = 256 << 20
	DefaultWaitingReads    = 1 << 18
	DefaultInboxBytes      = 256 << 20
	DefaultLogKeepBytes    = 64 << 20
	DefaultLogFlushBytes   = 256 << 20
	DefaultLogCatchUpBytes = 1 << 30
	DefaultLogArchiveBytes = 1 << 30
	DefaultSegmentBytes    = 16 << 20
)

// DefaultWaitTicks is how long a request without a deadline waits for a quorum: 10 s with the
// default tick interval. See Limits.WaitTicks.
const DefaultWaitTicks = 100

// MaxCommandBytes is the upper bound for Limits.CommandBytes, BatchBytes and Core.AppendBytes. It
// ensures that every log entry fits in a message to the other members.
const MaxCommandBytes = 128 << 20

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.Dir = disk.ResolveIn(c.FS, c.Dir)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	set(&c.TickInterval, DefaultTickInterval)
	set(&c.ElectionTicks, DefaultElectionTicks)
	set(&c.HeartbeatTicks, DefaultHeartbeatTicks)
	set(&c.StallTicks, 10*c.ElectionTicks)
	l := &c.Limits
	set(&l.CommandBytes, DefaultCommandBytes)
	set(&l.BatchCommands, DefaultBatchCommands)
	set(&l.BatchBytes, DefaultBatchBytes)
	set(&l.QueuedCommands, DefaultQueuedCommands)
	set(&l.QueuedBytes, DefaultQueuedBytes)
	set(&l.WaitingReads, DefaultWaitingReads)
	set(&l.InboxBytes, DefaultInboxBytes)
	set(&l.LogKeepBytes, DefaultLogKeepBytes)
	set(&l.LogFlushBytes, DefaultLogFlushBytes)
	set(&l.LogCatchUpBytes, DefaultLogCatchUpBytes)
	set(&l.LogArchiveBytes, DefaultLogArchiveBytes)
	set(&l.SegmentBytes, DefaultSegmentBytes)
	l.BatchCommands = min(l.BatchCommands, group.MaxBatchCommands)
	l.BatchBytes = min(l.BatchBytes, MaxCommandBytes)
	l.Core.AppendBytes = min(l.Core.AppendBytes, MaxCommandBytes)
	return c
}

func set[T comparable](field *T, byDefault T) {
	var zero T
	if *field == zero {
		*field = byDefault
	}
}

func (c Config) validate() error {
	switch {
	case c.ID == 0:
		return errors.New("replica: Config.ID is zero")
	case c.ID.IsWitness():
		return fmt.Errorf("replica: Config.ID %s is reserved for witnesses", c.ID)
	case c.Dir == "":
		return errors.New("replica: Config.Dir is empty")
	case c.StateMachine == nil:
		return errors.New("replica: Config.StateMachine is nil")
	case c.Transport == nil:
		return errors.New("replica: Config.Transport is nil")
	case c.TickInterval <= 0:
		return fmt.Errorf("replica: Config.TickInterval is %v, must be positive", c.TickInterval)
	case c.HeartbeatTicks <= 0 || c.HeartbeatTicks >= c.ElectionTicks:
		return fmt.Errorf("replica: Config.HeartbeatTicks is %d, must be from 1 to "+
			"ElectionTicks-1 (%d)",
			c.HeartbeatTicks, c.ElectionTicks-1)
	case c.Limits.CommandBytes > MaxCommandBytes:
		return fmt.Errorf("replica: Limits.CommandBytes is %d, must be at most %d",
			c.Limits.CommandBytes, MaxCommandBytes)
	}
	return nil
}
