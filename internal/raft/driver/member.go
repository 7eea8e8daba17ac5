package driver

import (
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Member is the state shared by a member's goroutines. Its methods are safe for concurrent use
// unless noted otherwise.
type Member struct {
	// These fields are set by New, and are not reassigned.
	cfg       Config
	core      *core.Core      // owned by the loop
	writer    *core.LogWriter // owned by the log writer, except for appends that write nothing
	applier   *core.Applier   // applies on the applier, or on the loop while the applier is idle
	history   *history.Tracker
	startedAt time.Time // the origin of uptime
	restart   restart

	// backlog and peers are owned by the loop.
	backlog backlog
	peers   backlogReports
	// stall is written by the loop, and read by ApplyStall.
	stall applyStall

	// Journal records the events that replica.Member.Events returns.
	Journal *Journal

	// Inbox feeds the loop, Appends the log writer, and Applies the applier.
	Inbox   *Mailbox[Item]
	Appends *Mailbox[core.Append]
	Applies *Mailbox[core.Apply]

	inboxBytes    atomic.Int64 // size of the messages in Inbox
	proposals     proposals
	reads         reads
	indexReads    reads // see BeginReadIndex
	changes       changeTracker
	removal       removal
	flushState    flushState
	sends         snapshotSends
	repairState   repairState
	contact       contact
	commitSaveDue atomic.Bool // the log writer should save the commit index

	// These indexes hold back the truncation of the log; see Writer.truncate.
	keepFrom   atomic.Uint64 // lowest index needed by active followers, or 0
	unarchived atomic.Uint64 // lowest index needed by the archive, or 0
	disk       diskLimits

	witness atomic.Pointer[WitnessStatus] // nil if the configuration has no witness

	status atomic.Pointer[publishedStatus] // after New, written by the loop; never nil
	// ready is closed once an entry of the current term is applied (invariant R13).
	ready chan struct{}
}

// New returns a member that resumes from its log and state machine, which must be consistent with
// each other.
func New(cfg Config) (*Member, error) {
	applier, err := core.NewApplier(cfg.ID, cfg.Log, cfg.StateMachine)
	if err != nil {
		return nil, err
	}
	if cfg.Alone != nil {
		if err := applier.BeginAlone(cfg.Log, cfg.Alone.Note, cfg.Alone.Context); err != nil {
			return nil, fmt.Errorf("force new cluster: %w", err)
		}
		// A crash must not take the state machine back to the old configuration.
		if err := cfg.StateMachine.Flush(); err != nil {
			return nil, fmt.Errorf("force new cluster: flush state machine: %w", err)
		}
	}
	own, err := history.Recover(cfg.Log, applier.Position().Index, cfg.SavedHistory)
	if err != nil {
		return nil, err
	}
	protocol, err := core.New(core.Config{
		ID:              cfg.ID,
		Log:             cfg.Log,
		Position:        applier.Position(),
		Committed:       own.Committed,
		CurrentPosition: applier.Position,
		ElectionTicks:   cfg.ElectionTicks,
		HeartbeatTicks:  cfg.HeartbeatTicks,
		WaitTicks:       cfg.Limits.WaitTicks,
		Pipelining:      cfg.Pipelining,
		ConcurrentReads: true,
		WitnessRecord:   cfg.WitnessRecord,
		Limits:          cfg.Limits.Core,
		Logger:          cfg.Logger,
	})
	if err != nil {
		return nil, err
	}
	if err := discardUnprovenCommit(cfg.Log, own.Committed); err != nil {
		return nil, err
	}
	tracker := history.NewTracker(history.Config{
		Self: cfg.ID, History: own, Save: cfg.SaveHistory, Now: cfg.Now, Logger: cfg.Logger,
	})
	events := NewJournal(JournalConfig{
		Self: cfg.ID, Last: own.Last(), Status: protocol.Status, ElectionTicks: cfg.ElectionTicks,
		Now: cfg.Now,
	})
	cfg.Env = stampingEnvironment{cfg.Env, tracker, events}
	m := &Member{
		cfg:       cfg,
		core:      protocol,
		writer:    core.NewLogWriter(cfg.Log, applier),
		applier:   applier,
		history:   tracker,
		Journal:   events,
		startedAt: cfg.Now(),
		restart: restart{
			committed: own.Committed, last: own.Last(), replayed: make(chan struct{}),
		},
		Inbox:   newMailbox[Item](),
		Appends: newMailbox[core.Append](),
		Applies: newMailbox[core.Apply](),
		ready:   make(chan struct{}),
		removal: removal{core: core.NewRemoval(cfg.ID)},
	}
	m.proposals = proposals{limits: cfg.Limits, wake: m.Inbox.poke}
	m.reads = reads{limit: cfg.Limits.WaitingReads, wake: m.Inbox.poke}
	m.indexReads = reads{limit: cfg.Limits.WaitingReads, wake: m.Inbox.poke}
	m.status.Store(&publishedStatus{Status: protocol.Status(), next: make(chan struct{})})
	m.publishWitness()
	m.signalReplayed()
	m.Inbox.poke() // the replay must not wait for the first tick
	return m, nil
}

// Item is an input to the loop. Exactly one of messages, event, call, received, staged and repaired
// is set.
type Item struct {
	from     group.MemberID // the sender of messages or received
	messages []*raftpb.Message
	bytes    int64 // size of messages, as counted in Member.inboxBytes

	event       core.Event
	appendCount int           // number of appends that a LogWritten event completes
	writeTime   time.Duration // duration of that write, if it had entries
	applyCount  int           // number of applies that an Applied event completes

	call func(*core.Core) []core.Event // see Do

	// received is the MsgSnap of a staged snapshot. settle is called once the snapshot is
	// installed, or immediately if Raft rejects it.
	received *raftpb.Message
	settle   func()

	// staged and repaired are a repair before and after the applier's part.
	staged, repaired *repair
}

// Do runs f on the event loop and passes the events that f returns to the Core. The returned
// channel is closed when f has returned. If the loop shuts down first, f is not called, and the
// channel stays open.
func (m *Member) Do(f func(*core.Core) []core.Event) <-chan struct{} {
	ran := make(chan struct{})
	m.Inbox.put(Item{call: func(c *core.Core) []core.Event {
		defer close(ran)
		return f(c)
	}})
	return ran
}

// Position returns the position of the state machine.
func (m *Member) Position() group.Position { return m.applier.Position() }

// KeepLog retains the entries from first on for an archive, up to Limits.LogArchiveBytes. Zero
// releases them.
func (m *Member) KeepLog(first group.Index) { m.unarchived.Store(uint64(first)) }

// Stop fails queued requests with cause, and the batches in flight with ErrUnknown.
func (m *Member) Stop(cause error) {
	m.proposals.stop(cause)
	m.reads.stop(cause)
	m.indexReads.stop(cause)
}
