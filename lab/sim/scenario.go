package sim

import (
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// mutant is a deliberate bug. A simulator that misses it would also miss the real bug. Every mutant
// is injected at a boundary of the production code (its log, disk or state machine), or in the part
// of a member that the simulator implements itself.
type mutant struct {
	name string
	// bug describes the bug.
	bug string
	// rule is the design invariant that the bug violates.
	rule string
	// seeds is the number of seeds, starting at 1, within which the bug must be caught.
	seeds int

	tune    func(*profile)
	log     func(*member, core.Log) core.Log
	machine func(*member, statemachine.Machine) statemachine.Machine
	crashed func(*member)
	// send returns the messages that a member sends in place of one.
	send func(*member, *raftpb.Message) []*raftpb.Message
	// hook makes every member's disk misbehave.
	hook simdisk.Hook
	// peerDown replaces the delivery of a report that a peer is down.
	peerDown          func(*member, group.MemberID)
	staysDown         bool // a peer that was reported down is never reported up
	losesEarlyPreVote bool // a follower forgets pre-vote requests while it has a leader

	readLocally   bool // linearizable reads are served from the local state
	readUnapplied bool // linearizable reads do not wait until their index is applied
	// A leader serves followers' read index requests without confirming its leadership.
	unconfirmed   bool
	answerEarly   bool // writes are acknowledged when they are proposed
	truncateAll   bool // the log is truncated up to the applied index, not the durable index
	loseEvents    bool // watchers miss some events
	forgetInstall bool // watchers miss the changes in an installed snapshot
	unrenewed     bool // keep-alives are acknowledged but do not renew the lease
	eagerExpiry   bool // a new leader ignores the remaining TTL of leases
	inheritEarly  bool // a handover of leases has no remaining times
	anyConfig     bool // a membership change ignores its expected configuration index
	anyLearner    bool // a learner is promoted regardless of its lag
	eagerLeave    bool // a removed member stops as soon as it applies its removal
	rebootstrap   bool // a wiped member bootstraps as a founding member
	ignoreLevel   bool // members pipeline regardless of the feature level
	forgetAlone   bool // a member forgets --force-new-cluster after a crash
	witness       bool // every run has a witness
	unconditional bool // the witness's store ignores the condition of a write
	recreate      bool // a missing witness record is created again

	ignoreUnapplied   bool // keep-alives ignore the entries that the leader has not applied
	forgetReplacement bool // autopilot ignores the last replacement
}

var mutants = []*mutant{
	{
		name: "local-read", rule: "R12", bug: "linearizable reads are served from the local state",
		seeds: 60, readLocally: true,
	},
	{
		name: "unapplied-read", rule: "R12",
		bug: "linearizable reads are served before their index is applied", seeds: 300,
		readUnapplied: true,
	},
	{
		name: "unconfirmed-read", rule: "R14",
		bug:   "a leader serves a follower's read without confirming its leadership with a quorum",
		seeds: 1000,
		tune:  tuneForOldLeaders, unconfirmed: true,
	},
	{
		name: "unranked-candidates", rule: "R34", seeds: 60, peerDown: campaignAtOnce,
		bug: "all survivors campaign at once, without choosing one candidate",
	},
	{
		name: "forced-failover", rule: "R34", seeds: 60, peerDown: forceElection,
		bug: "a member that suspects the leader starts an election without a pre-vote",
	},
	{
		name: "isolated-failover", rule: "R34", seeds: 60, peerDown: reportLeaderOnly,
		bug: "a member that has lost all its peers at once continues the failover",
	},
	{
		name: "early-prevote-lost", rule: "R34", seeds: 60, losesEarlyPreVote: true,
		bug: "a pre-vote request that arrives before the leader is reported down is discarded",
	},
	{
		name: "stays-down", rule: "R34", seeds: 60, staysDown: true,
		bug: "a peer that has reconnected still counts as down",
	},
	{
		name: "witness-unconditional", rule: "R47", seeds: 300, witness: true, unconditional: true,
		bug: "the witness's store ignores the condition of a write",
	},
	{
		name: "witness-recreated", rule: "R50", seeds: 300, witness: true, recreate: true,
		bug: "a missing witness record is created again",
	},
	{
		name: "unordered-batch", rule: "R31", seeds: 300,
		bug:  "a pipelined batch is applied although its predecessor was lost",
		send: unorderedBatch, tune: tuneForPipelining,
	},
	{
		name: "ignored-level", rule: "R31", seeds: 300,
		bug:         "a member pipelines before the feature level has risen",
		ignoreLevel: true,
	},
	{
		name: "unsynced-report", rule: "R32", seeds: 300,
		bug:  "the leader reports entries as durable before it has synced them",
		send: unsyncedReport, tune: tuneForPipelining,
	},
	{
		name: "minority-report", rule: "R32", seeds: 300,
		bug:  "a follower commits early although it and the leader are not a quorum",
		send: minorityReport, tune: tuneForOldLeaders,
	},
	{
		name: "commit-index-read", rule: "R33", seeds: 300,
		bug:  "a follower's read index omits entries that another follower committed early",
		send: commitIndexRead, tune: tuneForPipelining,
	},
	{
		name: "shared-read-index", rule: "R12", seeds: 300,
		bug:  "a read index confirms reads that began after it was requested",
		send: sharedReadIndex, tune: tuneForPipelining,
	},
	{
		name: "early-answer", rule: "R2", bug: "a write is acknowledged when it is proposed",
		seeds: 60, answerEarly: true,
	},
	{
		name: "wrong-answer", rule: "R10", bug: "the results of a batch are returned to the wrong requests",
		seeds: 300,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return shuffledResults{s}
		},
	},
	{
		name: "no-sync", rule: "R2",
		bug: "log appends are not synced before their messages are sent", seeds: 300,
		log: func(_ *member, l core.Log) core.Log { return unsyncedLog{l} },
	},
	{
		name: "late-sync", rule: "R2",
		bug: "messages are sent before the log append that they depend on is synced", seeds: 1000,
		log: func(m *member, l core.Log) core.Log { return lateSyncLog{l, m} },
	},
	{
		name: "lying-log-sync", rule: "R6",
		bug: "the disk acknowledges Raft log syncs without performing them", seeds: 300,
		hook: simdisk.LieAboutSyncs(logDir),
	},
	{
		name: "lying-state-sync", rule: "R1",
		bug: "the disk acknowledges state machine syncs without performing them", seeds: 300,
		hook: simdisk.LieAboutSyncs(statemachine.Dir),
	},
	{
		name: "no-directory-sync", rule: "R4",
		bug: "the log directory is not synced when a segment is created", seeds: 300,
		hook: lieAboutDirectory,
	},
	{
		name: "forgotten-vote", rule: "R7", bug: "the vote is not written to the log", seeds: 2000,
		tune: tuneForVotes,
		log:  func(_ *member, l core.Log) core.Log { return votelessLog{l} },
	},
	{
		name: "empty-handover", rule: "R20", seeds: 1000, inheritEarly: true,
		bug: "a leader that transfers its leadership hands over no remaining time for the leases",
	},
	{
		name: "forgotten-commit", rule: "R39", seeds: 60,
		bug: "a restarted member serves its last flushed state until it has a leader",
		log: func(_ *member, l core.Log) core.Log { return commitlessLog{l} },
	},
	{
		name: "late-own-vote", rule: "R7",
		bug: "a candidate requests votes before its own vote is synced", seeds: 2000,
		tune: tuneForOwnVotes,
		log:  func(m *member, l core.Log) core.Log { return lateOwnVoteLog{l, m} },
	},
	{
		name: "kept-tail", rule: "R5",
		bug: "overwriting an entry leaves the following entries in the log", seeds: 1000,
		log: func(_ *member, l core.Log) core.Log { return keptTailLog{l} },
	},
	{
		name: "reused-boot", rule: "R22", bug: "the boot number does not increase on restart",
		seeds: 300,
		log:   func(_ *member, l core.Log) core.Log { return sameBootLog{l} },
	},
	{
		name: "eager-truncation", rule: "R3", bug: "the log is truncated beyond the state machine's durable index",
		seeds: 300, truncateAll: true,
	},
	{
		name: "late-position", rule: "R1",
		bug:   "the applied position is stored with the next write instead of with its own data",
		seeds: 300,
		machine: func(_ *member, s statemachine.Machine) statemachine.Machine {
			return &latePosition{Machine: s}
		},
	},
	{
		name: "lost-sessions", rule: "R22",
		bug: "the table of applied batches does not survive a restart", seeds: 300,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return lostSessions{s}
		},
	},
	{
		name: "lost-command", rule: "R5", bug: "the first command after an installed snapshot is lost",
		seeds: 1000,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return &lostCommand{Machine: s}
		},
	},
	{
		name: "lost-event", rule: "R17", bug: "watchers miss some events", seeds: 1000,
		loseEvents: true,
	},
	{
		name: "forgotten-install", rule: "R16",
		bug: "watchers miss the changes in an installed snapshot", seeds: 2000,
		forgetInstall: true,
	},
	{
		name: "unrenewed-lease", rule: "R20", bug: "keep-alives are acknowledged but do not renew the lease",
		seeds: 1000, unrenewed: true,
	},
	{
		name: "unapplied-lease", rule: "R20", seeds: 100, tune: tuneForLeases,
		ignoreUnapplied: true,
		bug:             "a keep-alive misses a lease change that only a follower has applied",
	},
	{
		name: "eager-expiry", rule: "R19",
		bug: "a new leader ignores the remaining TTL of leases", seeds: 1000,
		tune: tuneForLeases, eagerExpiry: true,
	},
	{
		name: "unasked-apply", rule: "R26",
		bug: "requests are applied as root, regardless of the caller", seeds: 300,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return rootApply{s}
		},
	},
	{
		name: "late-members", rule: "R23",
		bug: "the member table is updated one membership change late", seeds: 300,
		tune: tuneForMembers,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return &lateMembers{Machine: s}
		},
	},
	{
		name: "reused-id", rule: "R24",
		bug: "the ID of a removed member is reused", seeds: 300,
		tune: tuneForMembers,
		machine: func(_ *member,
			s statemachine.Machine) statemachine.Machine {
			return uncheckedConfig{s}
		},
	},
	{
		name: "reborn-member", rule: "R24", bug: "a member that lost its disk votes again",
		seeds: 1000, tune: tuneForMembers, rebootstrap: true,
	},
	{
		name: "ignored-compare", rule: "R25",
		bug: "a membership change is applied even if the configuration has changed", seeds: 300,
		tune: tuneForMembers, anyConfig: true,
	},
	{
		name: "early-promotion", rule: "R25",
		bug: "a learner is promoted before it has caught up", seeds: 3000,
		tune: tuneForLearners, anyLearner: true,
	},
	{
		name: "eager-leave", rule: "R25",
		bug: "a removed member stops as soon as it applies its removal", seeds: 1000,
		tune: tuneForLeaving, eagerLeave: true,
	},
	{
		name: "forgotten-alone", rule: "R23",
		bug: "a member forgets --force-new-cluster after a crash, although its log already " +
			"records it",
		seeds: 300, tune: tuneForLoss, forgetAlone: true,
	},
	{
		name: "unchecked-upgrade", rule: "R35", seeds: 60,
		bug:  "the feature level rises although the membership has changed",
		tune: tuneForTenants, machine: rewriting(ignoreMembership),
	},
	{
		name: "local-time", rule: "R36", seeds: 60,
		bug:  "a change is attributed to the time at which each member applies it",
		tune: tuneForTenants, machine: rewriting(useLocalTime),
	},
	{
		name: "ignored-size", rule: "R37", seeds: 60,
		bug:  "a quota with both limits does not limit the size",
		tune: tuneForTenants, machine: rewriting(dropByteLimit),
	},
	{
		name: "forgotten-replacement", rule: "R44", seeds: 100,
		bug:  "autopilot ignores the replicated time of the last replacement",
		tune: tuneForAutopilot, forgetReplacement: true,
	},
	{name: "local-apply", rule: "R10", bug: "the result of applying a command differs between " +
		"members", seeds: 300,
		machine: func(m *member,
			s statemachine.Machine) statemachine.Machine {
			return &localApply{s, m}
		}},
}

// Mutant describes a deliberate bug that can be injected into a run.
type Mutant struct {
	Name string `json:"name"`
	// Bug describes the bug.
	Bug string `json:"bug"`
	// Rule is the design invariant that the bug violates.
	Rule string `json:"rule"`
}

// Mutants lists all mutants.
func Mutants() []Mutant {
	var out []Mutant
	for _, m := range mutants {
		out = append(out, Mutant{m.name, m.bug, m.rule})
	}
	return out
}

func findMutant(name string) *mutant {
	i := slices.IndexFunc(mutants, func(m *mutant) bool { return m.name == name })
	if i < 0 {
		return nil
	}
	return mutants[i]
}

// tuneForVotes makes elections frequent and crashes likely between the votes of one term.
func tuneForVotes(p *profile) {
	p.members = 3
	p.clockPercent = []int{100, 100, 100}
	p.faults = []fault{faultCrash, faultCrash, faultCampaign, faultCampaign, faultPartition}
	p.faultEvery = repairMean / 10
}

// tuneForOwnVotes makes new leaders crash in their first write, which would sync their own vote,
// while the third member has not seen their term. The cluster is nearly idle, so that most disk
// writes, and therefore most armed crashes, belong to elections.
func tuneForOwnVotes(p *profile) {
	tuneForVotes(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.operators, p.lossAt, p.crowded = 0, 0, false
	p.clients, p.thinkMean = 1, 2*time.Second
	p.faults = []fault{
		faultCrashInTask, faultCrashInTask, faultCrashInTask,
		faultIsolateLeader, faultTransfer, faultCampaign,
	}
	p.faultEvery = 100 * time.Millisecond
}

// tuneForLeases changes the leader often while leases are kept alive.
func tuneForLeases(p *profile) {
	p.members, p.clockPercent = 3, []int{100, 100, 100}
	p.realStore, p.watchers, p.holders, p.users = true, 0, 3, false
	p.operators, p.lossAt = 0, 0
	p.faults = []fault{faultCrashLeader, faultIsolateLeader, faultTransfer}
	p.faultEvery = 2 * time.Second
}

// tuneForOldLeaders repeatedly leaves leaders with slow clocks in a minority partition, under a
// heavy load of writes and reads.
func tuneForOldLeaders(p *profile) {
	p.members = 5
	p.clockPercent = []int{80, 80, 100, 120, 120}
	p.operators, p.clients, p.thinkMean, p.keys = 0, 12, 20*time.Millisecond, 2
	p.faults = []fault{faultPartition}
	p.faultEvery = time.Second
}

// tuneForMembers changes the membership constantly, and uses the real store for its member table.
func tuneForMembers(p *profile) {
	p.realStore = true
	p.operators, p.changeMean = 2, 500*time.Millisecond
	for i := range p.changeWeights {
		p.changeWeights[i] = 1
	}
	p.changeWeights[changeGrow], p.changeWeights[changePromote] = 3, 3
	p.faults = []fault{faultCrash, faultWipe, faultPartition, faultCampaign}
	p.faultEvery = time.Second
}

// tuneForLearners makes learners fall behind, and promotes them.
func tuneForLearners(p *profile) {
	tuneForMembers(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.changeWeights = [numChanges]int{changeGrow: 2, changePromote: 8, changeDemote: 2}
	p.clients, p.thinkMean = 8, 20*time.Millisecond
	p.faults = []fault{faultPause, faultPartition, faultOneWay}
	p.faultEvery = 300 * time.Millisecond
}

// tuneForLeaving shrinks the group while members crash and are partitioned.
func tuneForLeaving(p *profile) {
	tuneForMembers(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.changeWeights = [numChanges]int{
		changeGrow: 2, changePromote: 2, changeShrink: 2, changeRemove: 2, changeRemoveLead: 2,
		changeReplace: 2,
	}
	p.faults = []fault{faultCrash, faultCrashLeader, faultPartition}
}

// tuneForLoss makes the group lose all machines but one.
func tuneForLoss(p *profile) {
	tuneForMembers(p)
	p.lossAt = faultTime / 2
}

// lieAboutDirectory is a disk hook that skips syncs of the log directory.
func lieAboutDirectory(op simdisk.Op) error {
	if op.Kind == simdisk.OpSyncDir && op.Path == logDir {
		return simdisk.ErrLie
	}
	return nil
}

// unsyncedLog never syncs.
type unsyncedLog struct{ core.Log }

func (l unsyncedLog) Append(batches ...raftlog.Batch) error {
	batches = slices.Clone(batches)
	for i := range batches {
		batches[i].Sync = false
	}
	return l.Log.Append(batches...)
}

// lateSyncLog syncs after a delay.
type lateSyncLog struct {
	core.Log
	m *member
}

func (l lateSyncLog) Append(batches ...raftlog.Batch) error {
	l.m.after(30*time.Millisecond, func() {
		if err := l.Log.Append(raftlog.Batch{Sync: true}); err != nil {
			l.m.handleFatal(err)
		}
	})
	return unsyncedLog{l.Log}.Append(batches...)
}

// lateOwnVoteLog defers the sync of a member's vote for itself until the next write.
type lateOwnVoteLog struct {
	core.Log
	m *member
}

func (l lateOwnVoteLog) Append(batches ...raftlog.Batch) error {
	batches = slices.Clone(batches)
	for i := range batches {
		if hs := batches[i].HardState; hs.GetVote() == uint64(l.m.id) &&
			len(batches[i].Entries) == 0 {
			batches[i].Sync = false
		}
	}
	return l.Log.Append(batches...)
}

// votelessLog writes terms without votes.
type votelessLog struct{ core.Log }

func (l votelessLog) Append(batches ...raftlog.Batch) error {
	batches = slices.Clone(batches)
	for i := range batches {
		if hs := batches[i].HardState; hs != nil {
			hs = proto.Clone(hs).(*raftpb.HardState)
			hs.Vote = nil
			batches[i].HardState = hs
		}
	}
	return l.Log.Append(batches...)
}

// keptTailLog appends the truncated suffix again after the entries that replaced it.
type keptTailLog struct{ core.Log }

func (l keptTailLog) Append(batches ...raftlog.Batch) error {
	last, _ := l.LastIndex()
	var tail []*raftpb.Entry
	if n := len(batches); n > 0 && len(batches[n-1].Entries) > 0 {
		es := batches[n-1].Entries
		if next := es[len(es)-1].GetIndex() + 1; next <= last {
			tail, _ = l.Entries(next, last+1, 1<<30)
			for i, e := range tail {
				tail[i] = proto.Clone(e).(*raftpb.Entry)
				tail[i].Term = new(max(e.GetTerm(), es[len(es)-1].GetTerm()))
			}
		}
	}
	if err := l.Log.Append(batches...); err != nil || len(tail) == 0 {
		return err
	}
	return l.Log.Append(raftlog.Batch{Entries: tail, Sync: true})
}

// sameBootLog always reports boot number 1.
type sameBootLog struct{ core.Log }

func (sameBootLog) Boot() uint64 { return 1 }

// latePosition stores a stale log position with each write: the position of the previous write.
type latePosition struct {
	statemachine.Machine
	last group.Position
}

func (s *latePosition) Apply(entries []group.Entry, pos group.Position) error {
	if s.last.Index == 0 {
		s.last = s.Position()
	}
	before := s.last
	s.last = pos
	return s.Machine.Apply(entries, before)
}

// lostSessions restarts without the session table that deduplicates proposal batches.
type lostSessions struct{ statemachine.Machine }

func (s lostSessions) Position() group.Position {
	p := s.Machine.Position()
	p.Sessions = nil
	return p
}

// lostCommand drops one command from the first entries applied after a snapshot is installed.
type lostCommand struct {
	statemachine.Machine
	installed bool
}

func (s *lostCommand) Install(pos group.Position) error {
	s.installed = true
	return s.Machine.Install(pos)
}

func (s *lostCommand) Apply(entries []group.Entry, pos group.Position) error {
	if s.installed {
		for i := range entries {
			if n := len(entries[i].Commands); n > 0 && !entries[i].Local {
				entries[i].Commands = entries[i].Commands[:n-1]
				s.installed = false
			}
		}
	}
	return s.Machine.Apply(entries, pos)
}

// rootApply applies every request as root.
type rootApply struct{ statemachine.Machine }

func (s rootApply) Apply(entries []group.Entry, pos group.Position) error {
	real, ok := s.Machine.(statemachine.StoreMachine)
	if !ok {
		return s.Machine.Apply(entries, pos)
	}
	forged := slices.Clone(entries)
	for i := range forged {
		forged[i].Commands = nil
		for _, c := range entries[i].Commands {
			req := statemachine.Decode(c)
			req.Header = &pb.RequestHeader{Username: auth.Root, AuthRevision: 1 << 40}
			forged[i].Commands = append(forged[i].Commands, statemachine.Encode(req))
		}
	}
	err := real.Store.Apply(forged, pos)
	for i := range forged {
		entries[i].Results = forged[i].Results
	}
	if err == nil {
		real.NotifyApplied(entries)
	}
	return err
}

// shuffledResults gives the results of a batch to the wrong requests.
type shuffledResults struct{ statemachine.Machine }

func (s shuffledResults) Apply(entries []group.Entry, pos group.Position) error {
	err := s.Machine.Apply(entries, pos)
	for i := range entries {
		if r := entries[i].Results; len(r) > 1 {
			entries[i].Results = append(slices.Clone(r[1:]), r[0])
		}
	}
	return err
}

// localApply drops commands on one member only.
type localApply struct {
	statemachine.Machine
	m *member
}

func (s *localApply) Apply(entries []group.Entry, pos group.Position) error {
	for i := range entries {
		if n := len(entries[i].Commands); s.m.id == 2 && n > 0 && !entries[i].Local &&
			entries[i].Index%16 == 0 {
			entries[i].Commands = entries[i].Commands[:n-1]
		}
	}
	return s.Machine.Apply(entries, pos)
}

// lateMembers delivers each configuration change to the state machine one change late.
type lateMembers struct {
	statemachine.Machine
	due *group.ConfigChange
}

func (s *lateMembers) Apply(entries []group.Entry, pos group.Position) error {
	late := slices.Clone(entries)
	for i := range late {
		if late[i].Config != nil {
			late[i].Config, s.due = s.due, late[i].Config
		}
	}
	err := s.Machine.Apply(late, pos)
	for i := range late {
		entries[i].Results = late[i].Results
	}
	return err
}

// uncheckedConfig accepts every configuration change.
type uncheckedConfig struct{ statemachine.Machine }

func (uncheckedConfig) CheckConfig(*group.ConfigChange) error { return nil }
