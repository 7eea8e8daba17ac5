package core

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// ErrBroken is returned, wrapped, after a storage failure or an invariant violation. The member
// must stop, and its disk should be inspected.
var ErrBroken = errors.New("fatal storage or consistency error")

// ErrLogMismatch is the case of ErrBroken in which the Raft log does not fit the state machine, or
// lacks entries that the member has acknowledged. Its files are incomplete or outdated.
var ErrLogMismatch = fmt.Errorf("%w", ErrBroken)

// ErrWiped is returned, wrapped, when a member finds that its group remembers state that is not on
// its disk. The member has lost its votes and acknowledged entries, so it must not participate
// (invariant R24). It may rejoin under a new ID.
var ErrWiped = errors.New("this member has lost its data (the data directory is empty or an old " +
	"copy): remove the member from the cluster and add it again with an empty data directory")

// Log is the member's Raft log, implemented by *raftlog.Log. Its read methods follow raft.Storage.
// Only the LogWriter calls Append, Mark and Prepare. The Core may call the other methods
// concurrently.
type Log interface {
	Append(batches ...raftlog.Batch) error
	Mark() error
	Prepare() error
	Boot() uint64
	HardState() *raftpb.HardState
	Snapshot() raftlog.Snapshot
	Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error)
	Term(index uint64) (uint64, error)
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
}

// Config configures a Core.
type Config struct {
	ID  group.MemberID
	Log Log
	// Position is the state machine's position at startup.
	Position group.Position
	// Committed, if not 0, is an entry of Log that is known to be committed. The first step then
	// applies the log up to that entry, without waiting for a leader.
	Committed group.Index
	// CurrentPosition returns a position that the state machine has reached. Step calls it, for
	// example to build snapshot metadata.
	CurrentPosition func() group.Position

	// ElectionTicks is the election timeout in ticks. Raft randomizes it in the range
	// [ElectionTicks, 2*ElectionTicks).
	ElectionTicks int
	// HeartbeatTicks is the heartbeat interval in ticks. It must be less than ElectionTicks.
	HeartbeatTicks int
	// WaitTicks, if positive, is the longest time for which a caller waits for a proposal. A large
	// forwarded proposal lives longer than ForwardTimeouts only within this time.
	WaitTicks int

	// Pipelining, if set, reports whether every member of the group understands pipelined batches
	// and MsgDurable; see replica.Config.Pipelining. Once it has returned true, it must keep doing
	// so.
	Pipelining func() bool
	// ConcurrentReads allows up to MaxInflightReads reads in flight instead of one.
	ConcurrentReads bool
	// WitnessRecord is the newest WitnessStatus.Record of an earlier boot, if it is known. An older
	// record in the witness's store is then recognized as a rollback.
	WitnessRecord group.WitnessRecord

	Limits Limits
	Logger *slog.Logger
}

// Limits bounds the data that the protocol keeps in memory and in flight. Zero fields select the
// defaults.
type Limits struct {
	// AppendBytes limits the size of the entries in one append message. A message always has space
	// for one entry.
	AppendBytes uint64
	// InflightAppends limits the number of unacknowledged append messages per follower.
	InflightAppends int
	// InflightBytes limits the size of the unacknowledged entries per follower, and of a member's
	// own batches in flight.
	InflightBytes uint64
	// UncommittedBytes limits the size of the leader's uncommitted entries. Further proposals wait.
	// With pipelining, it also limits the batches in flight of each member to a share of it.
	UncommittedBytes uint64
	// ApplyBytes limits the size of the entries that have been handed to the Applier but not
	// applied.
	ApplyBytes uint64
}

// Default values for Limits.
const (
	DefaultAppendBytes      = 1 << 20
	DefaultInflightAppends  = 256
	DefaultInflightBytes    = 8 << 20
	DefaultUncommittedBytes = 256 << 20
	DefaultApplyBytes       = 64 << 20
)

func (l Limits) withDefaults() Limits {
	set(&l.AppendBytes, DefaultAppendBytes)
	set(&l.InflightAppends, DefaultInflightAppends)
	set(&l.InflightBytes, DefaultInflightBytes)
	set(&l.UncommittedBytes, DefaultUncommittedBytes)
	set(&l.ApplyBytes, DefaultApplyBytes)
	return l
}

func set[T comparable](field *T, byDefault T) {
	var zero T
	if *field == zero {
		*field = byDefault
	}
}

// Core is the Raft protocol state machine of one member. It is not safe for concurrent use.
type Core struct {
	id            group.MemberID
	boot          uint64
	electionTicks int
	node          *raft.RawNode
	storage       *storage // what Raft reads; the Core itself reads the log only through log
	log           logView
	pipelining    func() bool

	// known is the status last seen by retryOwn, which compares it with the current status to
	// resend in-flight requests when the leader or term changes.
	known           Status
	committedTerm   group.Term // latest term with an entry known to be committed
	appliedPosition group.Index
	appliedTerm     group.Term          // term of the entry at appliedPosition
	config          group.Configuration // the configuration in effect in Raft
	hasSession      bool                // the group has applied a batch from this member
	session         group.Session       // the last such batch
	blank           bool                // started without state and has not yet received a snapshot
	suspended       bool                // the state machine has failed; see repair.go
	// newestChange is the index of the latest configuration change appended since the leader or
	// term last changed.
	newestChange group.Index
	ticks        int            // ticks since startup
	lastResponse map[uint64]int // tick of each peer's last response
	// sinceLeaderContact is the number of ticks since a leader was last heard from, and
	// leaderlessTicks is the number of ticks for which this member has had no leader.
	sinceLeaderContact, leaderlessTicks int
	announceDue                         bool // a msgCommitted broadcast is due
	// changing is set when a configuration change has been accepted but is not yet recorded in
	// newestChange.
	changing bool

	own        ownBatches
	forwarding forwarding
	read       ownReads
	index      ownReads // RequestIndex events
	change     ownChange
	early      earlyCommit
	// tickCommits holds the leader's commit index at the last two ticks, the older one first.
	tickCommits [2]termIndex

	// learned holds the committed entries that the current step has learned of; see commitLearned.
	learned []termIndex
	// missing is a committed entry that a peer has and this member lacks, or zero.
	missing termIndex

	failover  failover
	transfer  transfer
	witnesses witnesses

	readResponses []*raftpb.Message // unsent responses to followers' ReadIndex requests

	checked watermarks

	err error // sticky; returned by every later Step
	// inHeartbeat is set while Raft handles a heartbeat; see guarded.
	inHeartbeat bool
}

// New returns a Core that resumes from cfg.Log and cfg.Position. The error wraps ErrBroken if the
// log and the state are inconsistent, or ErrWiped if the state records an incarnation of this
// member that predates the log.
func New(cfg Config) (*Core, error) {
	limits := cfg.Limits.withDefaults()
	st := &storage{
		log: cfg.Log, position: cfg.Position, committed: cfg.Committed,
		current: cfg.CurrentPosition,
	}
	if err := st.check(); err != nil {
		return nil, err
	}
	if err := checkLearner(cfg.ID, cfg.Log.Boot(), cfg.Position); err != nil {
		return nil, err
	}
	log, err := newLogView(cfg.Log)
	if err != nil {
		return nil, err
	}
	c := &Core{id: cfg.ID, boot: cfg.Log.Boot(), electionTicks: cfg.ElectionTicks,
		storage: st, log: log,
		appliedPosition: cfg.Position.Index, appliedTerm: cfg.Position.Term,
		config: cfg.Position.Config, blank: cfg.Position.Index == 0,
		lastResponse: make(map[uint64]int), pipelining: cfg.Pipelining,
		own:  ownBatches{limits: limits},
		read: ownReads{limit: 1}, index: ownReads{tag: "i"}}
	c.forwarding = forwarding{waitTicks: cfg.WaitTicks, log: cfg.Logger}
	if c.pipelining == nil {
		c.pipelining = func() bool { return false }
	}
	c.witnesses = witnesses{saved: cfg.WitnessRecord,
		patience: max(cfg.ElectionTicks/2, cfg.HeartbeatTicks+1)}
	c.witnesses.configure(c.config)
	if cfg.ConcurrentReads {
		c.read.limit = MaxInflightReads
	}
	err = c.guarded(func() (err error) {
		c.node, err = raft.NewRawNode(&raft.Config{
			ID:                          uint64(cfg.ID),
			ElectionTick:                cfg.ElectionTicks,
			HeartbeatTick:               cfg.HeartbeatTicks,
			Storage:                     st,
			Applied:                     uint64(cfg.Position.Index),
			AsyncStorageWrites:          true,
			MaxSizePerMsg:               limits.AppendBytes,
			MaxCommittedSizePerReady:    limits.ApplyBytes,
			MaxUncommittedEntriesSize:   limits.UncommittedBytes,
			MaxInflightMsgs:             limits.InflightAppends,
			MaxInflightBytes:            max(limits.InflightBytes, limits.AppendBytes),
			CheckQuorum:                 true,
			PreVote:                     true,
			ReadOnlyOption:              raft.ReadOnlySafe,
			StepDownOnRemoval:           true,
			DisableConfChangeValidation: false,
			Logger:                      raftLogger{cfg.Logger.With("member", cfg.ID.String())},
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("failed to start Raft: %w", err)
	}
	c.session, c.hasSession = cfg.Position.Sessions[c.id]
	c.known = c.Status()
	return c, nil
}

// Step processes events in order and returns the work that the caller must perform. An error is
// permanent, and the member must stop.
func (c *Core) Step(events ...Event) (Effects, error) {
	if c.err != nil {
		return Effects{}, c.err
	}
	var fx Effects
	c.err = c.guarded(func() error {
		for _, e := range events {
			if err := c.handle(e); err != nil {
				return err
			}
			if r, ok := e.(Receive); ok && slices.ContainsFunc(r.Messages, isSnapshot) {
				c.collect(&fx) // update c.log.snapshot before any Applied event that follows
			}
		}
		c.collect(&fx)
		if c.failover.respond(c, fx.Messages) {
			c.collect(&fx)
		}
		return nil
	})
	if assert.Enabled() && c.err == nil {
		c.checked.advance(c.Status(), c.appliedPosition)
	}
	return fx, c.err
}

func isSnapshot(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgSnap }

// guarded runs f and converts a Raft panic into ErrBroken, or into ErrWiped if the member has no
// state.
func (c *Core) guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil && c.storage.readErr != nil { // Raft may have formatted it
			err = fmt.Errorf("%w: %w", ErrBroken, c.storage.readErr)
		} else if p != nil && c.blank {
			err = fmt.Errorf("%w (%v)", ErrWiped, p)
		} else if p != nil && c.inHeartbeat { // its commit index is beyond the end of the log
			err = fmt.Errorf("%w: this member lacks entries that it has acknowledged, so its disk "+
				"is an old copy: replace the member, for example with \"kvorum member replace\" "+
				"(Raft reports: %v)", ErrLogMismatch, p)
		} else if p != nil {
			err = fmt.Errorf("%w: Raft panicked: %v", ErrBroken, p)
		}
	}()
	return f()
}

func (c *Core) handle(e Event) error {
	switch e := e.(type) {
	case Tick:
		if !c.witnesses.awaitsVote(c) {
			c.tickRaft()
		}
		c.ticks++
		c.change.ticks++
		c.tickCommitted()
		c.failover.tick(c)
		c.witnesses.tick(c)
		if c.known.Role == Leader && c.known.CommittedInTerm {
			c.tickCommits = [2]termIndex{c.tickCommits[1], {c.known.Term, c.known.Committed}}
		}
	case Receive:
		for _, m := range e.Messages {
			if c.misdirected(m) || c.electsOutdated(m) || c.failover.intercept(c, m) {
				continue
			}
			if c.suspended && m.GetType() == raftpb.MsgTimeoutNow {
				continue
			}
			if drop, err := c.checkBlank(m); err != nil {
				return err
			} else if drop {
				continue
			}
			if m.GetType() == msgCommitted {
				c.learnCommitted(termIndex{group.Term(m.GetLogTerm()), group.Index(m.GetIndex())})
				c.witnesses.receive(m)
				continue
			}
			if m.GetType() == MsgDurable {
				c.early.received.advance(group.Term(m.GetTerm()), group.Index(m.GetIndex()))
				continue
			}
			c.recordContact(m)
			if m.GetType() == raftpb.MsgProp {
				c.acceptForwarded(m)
				continue
			}
			if m.GetType() == raftpb.MsgTransferLeader {
				// A delayed request of an earlier term must not move the leadership.
				if m.GetTerm() == 0 || m.GetTerm() == c.node.BasicStatus().GetTerm() {
					c.transfer.request(c, group.MemberID(m.GetFrom()))
				}
				continue
			}
			c.forwarding.noteStamp(m)
			c.witnesses.campaign.observe(c, m)
			if m.GetType() == raftpb.MsgReadIndex && c.answerRead(m) {
				continue
			}
			c.storage.singleEntry = m.GetType() == raftpb.MsgHeartbeatResp
			// An error means that the message is from an unknown peer or is stale. Both are
			// expected.
			c.inHeartbeat = m.GetType() == raftpb.MsgHeartbeat
			_ = c.node.Step(m)
			c.storage.singleEntry, c.inHeartbeat = false, false
			c.transfer.observe(c, m)
		}
	case Propose:
		if err := c.checkSessionUnused(); err != nil {
			return err
		}
		c.own.start(c, e.Commands)
	case Withdraw:
		c.own.withdraw(e.Seq, e.Positions)
	case Read:
		c.read.start(e.ID)
	case RequestIndex:
		c.index.start(e.ID)
	case LogWritten:
		c.stepAll(e.Messages)
		c.noteSynced(e.Messages)
		if e.Installed != nil {
			return c.installed(*e.Installed)
		}
	case Applied:
		return c.applied(e)
	case Suspend:
		c.suspended = true
	case StepDown:
		c.stepDown()
	case Repaired:
		return c.repaired(e.Position)
	case Unreachable:
		c.node.ReportUnreachable(uint64(e.Member))
	case PeerDown:
		c.failover.peerDown(c, e.Member)
		c.transfer.peerDown(c, e.Member)
	case PeerUp:
		c.failover.peerUp(e.Member)
	case SnapshotSent:
		status := raft.SnapshotFailure
		if e.OK {
			status = raft.SnapshotFinish
		}
		c.node.ReportSnapshot(uint64(e.Member), status)
	case TransferLeadership:
		if e.To != 0 && !e.To.IsWitness() {
			c.transfer.request(c, e.To)
		}
	case TransferToAny:
		c.transfer.request(c, 0)
	case WitnessResult:
		c.witnesses.result(c, e)
	case KnownCommitted:
		c.handleKnownCommitted(e)
	case Campaign:
		c.campaign()
	case Reconfigure:
		return c.change.start(c, e.Change)
	case ForgetChange:
		if e.Seq == c.change.origin.Seq {
			c.change.data = nil
		}
	}
	return nil
}

// misdirected reports whether m is a forwarded request that must be dropped, because this member is
// not the leader or cannot accept it now. Raft would forward it again, and two members that each
// consider the other the leader would pass it back and forth forever. The sender retries.
func (c *Core) misdirected(m *raftpb.Message) bool {
	t := m.GetType()
	if (t == raftpb.MsgProp || t == raftpb.MsgReadIndex ||
		t == raftpb.MsgTransferLeader) && c.node.BasicStatus().RaftState != raft.StateLeader {
		return true
	}
	return t == raftpb.MsgProp && c.isExpired(m) || c.mustDrop(m)
}

func (c *Core) stepAll(messages []*raftpb.Message) {
	for _, m := range messages {
		c.witnesses.campaign.observe(c, m)
		_ = c.node.Step(m)
	}
}

func (c *Core) applied(e Applied) error {
	if s := e.Position.Sessions[c.id]; s.Boot > c.boot {
		return fmt.Errorf("%w: the cluster has seen boot %d of this member, but its Raft log is "+
			"at boot %d: %w", ErrBroken,
			s.Boot, c.boot, ErrWiped)
	}
	for _, change := range e.Changes {
		if change.index <= c.log.snapshot {
			continue // Raft already has the configuration of a later snapshot
		}
		got := group.ConfigurationOf(c.node.ApplyConfChange(change.change))
		if !sameConfiguration(got, change.config) {
			return fmt.Errorf("%w: configuration mismatch at entry %d: Raft has %+v, the state "+
				"machine has %+v",
				ErrBroken, change.index, got, change.config)
		}
		c.config = change.config
		c.witnesses.configure(c.config)
	}
	for _, seq := range e.Decided {
		if seq == c.change.origin.Seq {
			c.change.data = nil
		}
	}
	c.appliedTo(e.Position) // before stepAll, in which Raft may leave a joint configuration
	c.own.skipped(e.OutOfOrder)
	c.stepAll(e.Messages)
	return nil
}

// installed updates the Core after a snapshot has been installed at p.
func (c *Core) installed(p group.Position) error {
	if _, known := p.Sessions[c.id]; known && c.blank {
		return fmt.Errorf("%w (snapshot at index %d)", ErrWiped, p.Index)
	}
	c.blank, c.suspended, c.config = false, false, p.Config
	c.witnesses.configure(c.config)
	if p.ConfigIndex > c.change.expectedIndex {
		c.change.data = nil // already applied or rejected within the snapshot
	}
	c.appliedTo(p)
	return nil
}

func (c *Core) appliedTo(p group.Position) {
	c.session, c.hasSession = p.Sessions[c.id]
	if p.Index >= c.appliedPosition {
		c.appliedPosition, c.appliedTerm = p.Index, p.Term
	}
	c.log.appliedTo(p.Index)
	c.own.appliedTo(p)
}

// collect submits pending proposals and reads, then drains Raft's Ready into fx.
func (c *Core) collect(fx *Effects) {
	c.retryOwn()
	c.commitEarly()
	for c.node.HasReady() || c.commitLearned() || c.leaveJoint() || c.witnesses.advance(c) {
		rd := c.node.Ready()
		for _, m := range afterOwnVote(rd.Messages) {
			if group.MemberID(m.GetTo()).IsWitness() {
				c.witnesses.intercept(c, m)
				continue
			}
			switch m.GetTo() {
			case raft.LocalAppendThread:
				c.noteChanges(m.GetEntries())
				c.noteProposers(m.GetEntries())
				c.own.noteLogged(c, m.GetEntries())
				c.log.append(m)
				fx.Appends = append(fx.Appends, Append{m})
			case raft.LocalApplyThread:
				fx.Applies = append(fx.Applies, Apply{m})
				ents := m.GetEntries()
				c.committedTerm = max(c.committedTerm, group.Term(ents[len(ents)-1].GetTerm()))
			default:
				if m.GetType() == raftpb.MsgReadIndexResp {
					m.Index = new(uint64(c.readIndex(group.Term(m.GetTerm()), m.GetIndex())))
				}
				c.stamp(m)
				if !isLocalCommitResponse(m) {
					fx.Messages = append(fx.Messages, m)
				}
			}
		}
		for _, rs := range rd.ReadStates {
			c.read.confirm(c, rs)
			c.index.confirm(c, rs)
		}
		// A new leader, or the first commit in its term, may unblock pending requests.
		c.retryOwn()
	}
	c.changing = false // noteChanges has seen all appended entries
	fx.Reads = c.read.release(fx.Reads, c.known.Committed)
	fx.Indexes = c.index.release(fx.Indexes, math.MaxUint64)
	fx.Messages = c.transfer.appendHeartbeats(c, c.respondToReads(c.reportDurable(fx.Messages)))
	fx.Messages = c.witnesses.announce(c, append(fx.Messages, c.announceCommitted()...))
	fx.WitnessCalls, c.witnesses.calls = append(fx.WitnessCalls, c.witnesses.calls...), nil
}

// afterOwnVote holds back vote requests until the candidate's own vote is durable (invariant R7).
// Raft sends them immediately, so a candidate could win with the other members' votes alone and
// lead a term that is not on its disk. After a crash, it could win the same term again and write
// different entries with the same index and term. A request to a witness is not held back,
// because witnesses.needsVote waits for the candidate's own vote.
func afterOwnVote(ready []*raftpb.Message) []*raftpb.Message {
	isRequest := func(m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgVote && !group.MemberID(m.GetTo()).IsWitness()
	}
	if !slices.ContainsFunc(ready, isRequest) {
		return ready
	}
	at := slices.IndexFunc(ready, func(m *raftpb.Message) bool {
		return m.GetTo() == raft.LocalAppendThread
	})
	if at < 0 {
		panic("vote request without a write of the candidate's own vote")
	}
	var now []*raftpb.Message
	for _, m := range ready {
		if isRequest(m) {
			ready[at].Responses = append(ready[at].Responses, m)
		} else {
			now = append(now, m)
		}
	}
	return now
}

// retryOwn sends the pending local batches, reads and configuration change, if there is a leader
// that has not received them.
func (c *Core) retryOwn() {
	now := c.Status()
	if now.Term != c.known.Term {
		c.own.restart()
		c.forwarding.appended = nil
	}
	if now.Leader != c.known.Leader || now.Term != c.known.Term {
		c.read.restart()
		c.index.restart()
		c.change.sent, c.early.proposers = false, nil
		// A leader applies all entries of earlier terms before it accepts a change.
		c.newestChange, c.changing = 0, false
	}
	c.known = now
	if now.Leader == 0 || c.blank {
		return
	}
	c.own.announceStart(c)
	c.own.send(c, now)
	c.read.send(c, now)
	c.index.send(c, now)
	c.change.send(c, now)
}

// Status returns the member's view of its group.
func (c *Core) Status() Status {
	bs := c.node.BasicStatus()
	s := Status{
		ID:        c.id,
		Term:      group.Term(bs.GetTerm()),
		Leader:    group.MemberID(bs.Lead),
		Committed: group.Index(bs.GetCommit()),
		Applied:   group.Index(bs.Applied),
	}
	switch bs.RaftState {
	case raft.StateLeader:
		s.Role = Leader
	case raft.StateFollower:
		s.Role = Follower
	default:
		s.Role = Candidate
	}
	if s.Role == Follower && !c.config.IsVoter(c.id) {
		s.Role = Learner
	}
	switch {
	case s.Role != Leader:
		s.Transferred = c.known.Transferred
	case bs.LeadTransferee != 0:
		s.Transferred = s.Term
	}
	s.FailingOver = s.Leader == 0 && c.failover.leader != 0
	s.CommittedInTerm = s.Term != 0 && c.committedTerm == s.Term
	return s
}

// Progress is a member's replication progress, as seen by the leader.
type Progress struct {
	Member  group.MemberID
	Match   group.Index // highest index known to be replicated
	Learner bool
	Active  bool // responded within the last election timeout
	// Replicating reports whether the leader is streaming entries to the member, as opposed to
	// probing its log or sending it a snapshot.
	Replicating bool
	// Recent reports whether the member has every entry that was committed two ticks ago.
	Recent bool
	// Lagging reports whether the member applies entries much later than the leader, and so would
	// be a poor successor. It is set by replica.Member.Progress, not by Core.Progress.
	Lagging bool `json:",omitempty"`
}

// Progress returns the progress of all members in ascending ID order, or nil if this member is not
// the leader. A witness is not a member.
func (c *Core) Progress() []Progress {
	if c.known.Role != Leader {
		return nil
	}
	var out []Progress
	earlier := c.tickCommits[0].in(c.known.Term)
	c.node.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if group.MemberID(id).IsWitness() {
			return
		}
		out = append(out, Progress{
			Member:  group.MemberID(id),
			Match:   group.Index(pr.Match),
			Learner: kind == raft.ProgressTypeLearner,
			Active:  c.isActive(id),

			Replicating: pr.State == tracker.StateReplicate,
			Recent:      earlier != 0 && group.Index(pr.Match) >= earlier,
		})
	})
	return out
}

// Successor returns the best target for a leadership transfer if this leader's disk stalls: the
// most up-to-date active voter. It returns 0 unless the other active voters form a quorum without
// this member, possibly with a witness.
func (c *Core) Successor() group.MemberID {
	var best Progress
	var others []group.MemberID
	for _, p := range c.Progress() {
		if p.Member == c.id || p.Learner || !p.Active {
			continue
		}
		others = append(others, p.Member)
		if best.Member == 0 || p.Match > best.Match {
			best = p
		}
	}
	if !c.config.IsQuorum(append(others, c.witnesses.available(c)...)...) {
		return 0
	}
	return best.Member
}

// isActive reports whether a member has responded within the last election timeout. Raft's
// RecentActive is unsuitable because it is reset every timeout, which briefly makes all peers look
// inactive.
func (c *Core) isActive(id uint64) bool {
	at, ever := c.lastResponse[id]
	return id == uint64(c.id) || ever && c.ticks-at <= c.electionTicks
}
