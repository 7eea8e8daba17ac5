package migration

import (
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Limits on the data that Raft keeps in memory and in flight.
const (
	maxAppendBytes      = 1 << 20
	maxInflightAppends  = 256
	maxInflightBytes    = 8 << 20
	maxUncommittedBytes = 256 << 20
	maxApplyBytes       = 16 << 20
)

// raftLog reads etcd's WAL. Its methods follow raft.Storage.
type raftLog interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	Term(index uint64) (uint64, error)
	Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
}

// coreConfig configures a core.
type coreConfig struct {
	id   group.MemberID
	log  raftLog
	hard *raftpb.HardState
	// applied is the position of the state machine. The log must contain it.
	applied group.Position
	// electionTicks is the election timeout, and waitTicks is the timeout of a request.
	electionTicks, waitTicks int
	// hold prevents the cutover of this member, and keeps the cluster from starting one.
	hold bool
	// firstReadID is the first of the consecutive IDs for ReadIndex requests.
	firstReadID uint64
	logger      *slog.Logger
}

// followerCore is one member of etcd's Raft group. It has no clock, goroutine or write access to
// the disk. The caller passes in events and then repeats these steps until ready returns nil:
//
//	out := ready() -> write out to the WAL -> send out.messages -> queue out.jobs -> advance(out)
//
// It reports each completed job to applied. A core is not safe for concurrent use.
type followerCore struct {
	coreConfig
	node  *raft.RawNode
	ticks int
	// snapshotIndex is the index of the latest snapshot that Raft has accepted.
	snapshotIndex group.Index
	outbox        []*raftpb.Message // messages that do not come from Raft
	// singleEntry limits storage.Entries to one entry while a heartbeat response is processed. Raft
	// resends a lagging member's entries for each one, and a member that resumes after a pause
	// sends thousands. Full-size appends follow once the member acknowledges.
	singleEntry bool

	peers     peerTable
	election  election
	caretaker caretaker
	cutover   cutover
	proposals proposals
	reads     reads
}

// output is the work that a core requires from its caller.
type output struct {
	// snapshot, hard and entries must be written in this order, and synced if sync is set, before
	// anything else is done (invariant R40). Each may be nil.
	snapshot *raftpb.Snapshot
	hard     *raftpb.HardState
	entries  []*raftpb.Entry
	sync     bool

	messages []*raftpb.Message
	jobs     []job
	local    []*raftpb.Message // Raft's messages to itself
}

// job is work for the state machine. Jobs must be executed in order.
type job struct {
	// snapshot is the index of a snapshot to install. If it is 0, entries are to be applied.
	snapshot group.Index
	entries  []*raftpb.Entry
	local    []*raftpb.Message
}

// jobResult is the result of a job.
type jobResult struct {
	job      job
	position group.Position // of the state machine after the job
	changes  []appliedChange
	outcomes []outcome
}

// appliedChange is a membership change that etcd's rules accept. change is nil for an entry that
// was skipped because the state machine had already passed it.
type appliedChange struct {
	index  group.Index
	change *raftpb.ConfChange
}

func newCore(cfg coreConfig) (c *followerCore, err error) {
	defer recoverRaft(&err)
	c = &followerCore{coreConfig: cfg, peers: peerTable{}}
	c.proposals.byID = map[uint64]*Proposal{}
	c.reads.lastID = cfg.firstReadID - 1
	// A running leader needs a moment to connect to a member that has just started.
	c.election.quietUntil = cfg.electionTicks / 2
	c.node, err = raft.NewRawNode(&raft.Config{
		ID: uint64(cfg.id), ElectionTick: cfg.electionTicks, HeartbeatTick: 1,
		Storage: storage{cfg.log, c}, Applied: uint64(cfg.applied.Index),
		AsyncStorageWrites: true, MaxSizePerMsg: maxAppendBytes,
		MaxCommittedSizePerReady: maxApplyBytes, MaxUncommittedEntriesSize: maxUncommittedBytes,
		MaxInflightMsgs: maxInflightAppends, MaxInflightBytes: maxInflightBytes,
		CheckQuorum: true, PreVote: true, StepDownOnRemoval: true,
		Logger: raftLogger{&raft.DefaultLogger{
			Logger: slog.NewLogLogger(cfg.logger.Handler(), slog.LevelDebug),
		}},
	})
	if err == nil {
		c.election.term = c.term()
	}
	return c, err
}

// recoverRaft converts a Raft panic, which reports a corrupt or lost log, into an error.
func recoverRaft(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: Raft panicked: %v; if this member has lost data, remove it from "+
			"the cluster and add it back with an empty data directory", replica.ErrBroken, p)
	}
}

// raftLogger drops Raft's informational messages, of which every pre-vote produces several.
type raftLogger struct{ *raft.DefaultLogger }

func (raftLogger) Infof(string, ...any) {}

// storage implements raft.Storage.
type storage struct {
	raftLog
	core *followerCore
}

// InitialState raises the commit index to the applied index, because the WAL is not synced when
// only the commit index changes.
func (s storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hard, pos := new(raftpb.HardState), s.core.applied
	proto.Merge(hard, s.core.hard)
	hard.Commit = new(max(hard.GetCommit(), uint64(pos.Index)))
	if hard.GetTerm() < uint64(pos.Term) {
		hard.Term, hard.Vote = new(uint64(pos.Term)), nil
	}
	return hard, pos.Config.ConfState(), nil
}

func (s storage) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if s.core.singleEntry {
		maxBytes = 0 // one entry
	}
	return s.raftLog.Entries(lo, hi, maxBytes)
}

// Snapshot returns only metadata. As in etcd, the sender replaces it with the current state.
func (s storage) Snapshot() (*raftpb.Snapshot, error) {
	pos := s.core.applied
	if pos.Index == 0 || pos.Index < s.core.snapshotIndex {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(pos.Index)), Term: new(uint64(pos.Term)),
		ConfState: pos.Config.ConfState(),
	}}, nil
}

// tick advances the logical clock by one heartbeat interval.
func (c *followerCore) tick() {
	c.ticks++
	c.proposals.expire(c)
	c.reads.expire(c)
	if c.cutover.begun {
		return
	}
	c.node.Tick()
	c.election.tick(c)
}

// receive handles a message from a peer. It takes ownership of m.
func (c *followerCore) receive(m *raftpb.Message) {
	if c.cutover.begun {
		return
	}
	marks := m.GetVote()
	m.Vote = nil
	switch m.GetType() {
	case raftpb.MsgProp:
		c.caretaker.propose(c, m)
		return
	case raftpb.MsgReadIndex, raftpb.MsgTransferLeader: // may be forwarded, so From means nothing
	default:
		c.peers.heard(c, group.MemberID(m.GetFrom()), marks)
	}
	if isMarked(marks, markCutover) {
		c.cutover.receiveNotice(c, m)
		return
	}
	c.singleEntry = m.GetType() == raftpb.MsgHeartbeatResp
	_ = c.node.Step(m) // fails only for a response from a member that has been removed
	c.singleEntry = false
	c.election.received(c, m)
}

// ready returns the next work, or nil if there is none.
func (c *followerCore) ready() *output {
	if !c.cutover.begun {
		c.election.observe(c)
		c.caretaker.step(c)
		c.cutover.step(c)
	}
	if !c.cutover.begun {
		c.proposals.send(c)
		c.reads.send(c)
	}
	if !c.node.HasReady() && len(c.outbox) == 0 {
		return nil
	}
	rd := c.node.Ready()
	out := &output{entries: rd.Entries, sync: rd.MustSync}
	if !raft.IsEmptyHardState(rd.HardState) {
		out.hard = rd.HardState
	}
	if !raft.IsEmptySnap(rd.Snapshot) {
		out.snapshot, out.sync = rd.Snapshot, true
		c.snapshotIndex = group.Index(rd.Snapshot.GetMetadata().GetIndex())
		out.jobs = append(out.jobs, job{snapshot: c.snapshotIndex})
	}
	for _, m := range slices.Concat(rd.Messages, c.outbox) {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			for _, response := range m.GetResponses() {
				c.route(out, response)
			}
		case raft.LocalApplyThread:
			out.jobs = append(out.jobs, job{entries: m.GetEntries(), local: m.GetResponses()})
		default:
			c.route(out, m)
		}
	}
	c.outbox = nil
	for _, state := range rd.ReadStates {
		c.reads.confirm(c, state)
	}
	return out
}

// route adds a message to out, and marks it as coming from Kvorum.
func (c *followerCore) route(out *output, m *raftpb.Message) {
	if group.MemberID(m.GetTo()) == c.id {
		out.local = append(out.local, m)
		return
	}
	marks := m.GetVote() | markKvorum
	if c.hold {
		marks |= markHold
	}
	if c.cutover.isReady(c) {
		marks |= markReady
	}
	m.Vote = &marks
	c.election.sending(c, m)
	out.messages = append(out.messages, m)
}

// advance reports that out has been written.
func (c *followerCore) advance(out *output) {
	for _, m := range out.local {
		_ = c.node.Step(m)
	}
}

// jobDone handles the result of a job.
func (c *followerCore) jobDone(r jobResult) error {
	for _, a := range r.changes {
		switch {
		case a.index <= c.snapshotIndex: // Raft has the configuration of a later snapshot
		case a.change == nil:
			return fmt.Errorf("the snapshot at index %d already contained the membership change "+
				"at index %d: restart this member", c.snapshotIndex, a.index)
		default:
			c.node.ApplyConfChange(a.change)
		}
	}
	for _, m := range r.job.local {
		_ = c.node.Step(m)
	}
	c.applied = r.position
	c.proposals.resolve(r)
	c.reads.release(c)
	return nil
}

// send queues a message that Raft did not produce.
func (c *followerCore) send(to group.MemberID, m *raftpb.Message) {
	m.From, m.To, m.Term = new(uint64(c.id)), new(uint64(to)), new(uint64(c.term()))
	c.outbox = append(c.outbox, m)
}

// stop fails all requests. It must be the last call.
func (c *followerCore) stop(cause error) {
	c.proposals.stop(cause, c.cutover.sealedTerm(c))
	c.reads.stop(cause)
}

func (c *followerCore) term() group.Term { return group.Term(c.node.BasicStatus().GetTerm()) }

func (c *followerCore) leader() group.MemberID { return group.MemberID(c.node.BasicStatus().Lead) }

func (c *followerCore) committed() group.Index {
	return group.Index(c.node.BasicStatus().GetCommit())
}

// status returns the member's view of its group.
func (c *followerCore) status() core.Status {
	s := core.Status{
		ID: c.id, Term: c.term(), Leader: c.leader(), Committed: c.committed(),
		Applied: c.applied.Index, Role: core.Follower,
	}
	switch state := c.node.BasicStatus().RaftState; {
	case state == raft.StateLeader:
		s.Role = core.Leader
	case state != raft.StateFollower:
		s.Role = core.Candidate
	case !c.applied.Config.IsVoter(c.id):
		s.Role = core.Learner
	}
	s.FailingOver = s.Leader == 0 && c.election.hadLeader && c.silence() < c.electionTicks
	s.CommittedInTerm = s.Term != 0 && c.applied.Term == s.Term
	return s
}
