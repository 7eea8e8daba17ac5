package sim

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// refused is the outcome of a request that was not applied and never will be.
const refused = history.Refused

// blank reports whether m is still waiting for its first snapshot.
func (m *member) blank() bool { return !m.hasState }

// serves reports whether m can serve client requests.
func (m *member) serves() bool { return m.up && !m.paused && !m.blank() }

// leave permanently stops a member that was removed.
func (m *member) leave() {
	w := m.w
	w.counts[MembersLeft]++
	w.trace.note("leave", uint64(m.id), uint64(w.now), 0)
	w.log.Debug("leave", "member", m.id)
	if m.driver.Position().Config.Contains(m.id) {
		w.counts[LeftWithoutLog]++
	}
	if _, out := w.invariants.configs.out[m.id]; !out {
		w.fail("member %s stopped as removed, but no change removed it", m.id)
	}
	m.halt()
	m.gone, m.captured = true, nil
	w.active = slices.DeleteFunc(w.active, func(o *member) bool { return o == m })
}

// helloTicks is how often a member without a leader checks whether it is still a member.
const helloTicks = 3

// hello asks m's known peers whether m was removed, if m has no leader. In production, this check
// is part of every connection handshake.
func (m *member) hello() {
	w := m.w
	if m.ticks++; w.profile.operators == 0 || m.ticks%helloTicks != 0 || m.blank() {
		return
	}
	pos := m.driver.Position()
	if pos.Config.Contains(m.id) && (m.role == core.Leader || m.ticks-m.heard < electionTicks) {
		return
	}
	for _, id := range pos.Config.Members() {
		if id != m.id {
			w.net.carry(m.id, id, func(at *member) { at.answerHello(m.id) })
		}
	}
}

// answerHello notifies a removed member of its removal, provided that the removal is durable on m.
func (m *member) answerHello(id group.MemberID) {
	pos := m.driver.Position()
	out, removed := m.w.invariants.configs.out[id] // in production, the member table records this
	if m.blank() || !removed || out > pos.ConfigIndex || m.state.DurableIndex() < pos.ConfigIndex {
		return
	}
	m.w.net.carry(m.id, id, func(at *member) { at.driver.Removed(m.id) })
}

// wipe replaces m's disk with an empty one and restarts m as a joining member under its old ID,
// which is the worst mistake that an operator can make. A majority always keeps its disks.
func (m *member) wipe() {
	w := m.w
	if m.wiped || !m.hasState || !w.canLose(m) {
		return
	}
	w.counts[Wipes]++
	w.trace.note("wipe", uint64(m.id), uint64(w.now), 0)
	w.log.Debug("wipe", "member", m.id)
	if m.up {
		m.noteCrash()
	}
	m.halt()
	m.disk = simdisk.New(simdisk.Options{LazyRemove: statemachine.RemovedInBackground})
	m.captured = nil
	m.served = served{}
	m.joins, m.hasState, m.lost, m.wiped, m.reached = true, false, true, true, 0
	m.restartLater()
}

// canLose reports whether the group keeps a quorum without m's disk, whichever pending changes are
// applied.
func (w *world) canLose(m *member) bool {
	m.wiped = true
	defer func() { m.wiped = false }()
	now := w.invariants.configs.now()
	if !now.Contains(m.id) || !w.hasQuorum(now) {
		return false
	}
	// A member that restarts with an older configuration would need a quorum of that configuration,
	// so the latest one must be durable on every member.
	for _, other := range w.current() {
		if !other.wiped && other.durable < w.invariants.configs.last {
			return false
		}
	}
	for _, c := range w.pending() {
		if !w.hasQuorum(after(now, c.Reconfiguration)) {
			return false
		}
	}
	if now.IsJoint() {
		return w.hasQuorum(after(now, group.Reconfiguration{}))
	}
	return true
}

// rejectWiped stops a member that was rejected because its disk was wiped. This is the expected
// outcome: such a member must not take part in Raft.
func (m *member) rejectWiped(err error) {
	w := m.w
	w.counts[WipedRefused]++
	w.log.Debug("refused", "member", m.id, "error", err)
	m.halt()
	m.wiped, m.ended = true, true
}

// sends checks a message that m sends. A member that lost its disk must not vote or acknowledge
// entries under its old identity (R24).
func (l *invariants) sends(m *member, msg *raftpb.Message) {
	if !m.wiped || m.hasState || !l.configs.voted[m.id] || msg.GetReject() {
		return // a learner that has received a snapshot holds what it acknowledges
	}
	if msg.GetType() == raftpb.MsgAppResp && msg.GetIndex() == 0 {
		return // correctly reports an empty log
	}
	switch t := msg.GetType(); t {
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp, raftpb.MsgAppResp, raftpb.MsgVote,
		raftpb.MsgApp:
		m.w.fail("member %s lost its disk, but sends %s for entry %d", m.id, t,
			msg.GetIndex())
	}
}

// settleMembership waits for membership changes to complete after healing: the group must leave any
// joint configuration, removed members must stop, and wiped members must be removable.
func (w *world) settleMembership() {
	if w.err != nil || w.profile.operators == 0 && !w.profile.witness.enabled {
		return
	}
	end := w.now + healTime
	if !w.runWhile(end, func() bool {
		return w.invariants.configs.now().IsJoint() || slices.ContainsFunc(w.open, unanswered)
	}) {
		w.fail("no progress: the configuration is still %+v %v after healing",
			w.invariants.configs.now(),
			healTime)
		return
	}
	if !w.change(end, changeRewrite, nil) {
		w.fail("no progress: no membership change succeeded within %v of healing: %s", healTime,
			w.positions())
		return
	}
	for _, m := range w.current() {
		if m.wiped && !w.repair(m, end) {
			w.fail("no progress: member %s, which lost its disk, was not removed within %v of "+
				"healing", m.id, healTime)
			return
		}
	}
	lingers := func(m *member) bool {
		known := func(id group.MemberID) bool { return m.driver.Position().Config.Contains(id) }
		return w.invariants.configs.out[m.id] != 0 && !m.wiped && m.up && !m.blank() &&
			slices.ContainsFunc(w.invariants.configs.now().Voters, known)
	}
	// Allow more time. A removed member learns of its removal only from its peers, and if most of
	// them are gone, it waits for 30 election timeouts on its own clock.
	end += healTime
	if !w.runWhile(end, func() bool { return slices.ContainsFunc(w.active, lingers) }) {
		w.fail("no progress: a removed member is still running %v after healing: %s", 2*healTime,
			w.positions())
	}
}

func unanswered(c *change) bool { return !c.finished }

// repair removes m from the group.
func (w *world) repair(m *member, end time.Duration) bool {
	removed := func() bool {
		now := w.invariants.configs.now()
		return !now.Contains(m.id) && !now.IsJoint()
	}
	if !w.change(end, changeRepair, []group.MemberID{m.id}) ||
		!w.runWhile(end, func() bool { return !removed() }) {
		return false
	}
	w.counts[WipedRemoved]++
	return true
}

// change requests the removal of the given members, which may be none, and retries until it
// succeeds or the time is end.
func (w *world) change(end time.Duration, kind changeKind, remove []group.MemberID) bool {
	applied := false
	var ask func()
	ask = func() {
		if len(remove) > 0 && !w.invariants.configs.now().Contains(remove[0]) {
			applied = true // by an earlier attempt with an unknown outcome
			return
		}
		at := pick(w.rng, w.active...)
		// Skip members that were removed, even if they have not learned of it yet.
		if !at.serves() || !at.driver.Position().Config.Contains(at.id) ||
			!w.invariants.configs.now().Contains(at.id) {
			w.after(100*time.Millisecond, ask)
			return
		}
		c := &change{kind: kind, at: w.now, baseIndex: at.driver.Position().ConfigIndex}
		c.If, c.Remove = c.baseIndex, remove
		c.Context = w.context(c)
		c.done = func(c *change) {
			if applied = c.outcome == history.Done; !applied {
				w.after(100*time.Millisecond, ask)
			}
		}
		at.changes.add(at, c)
	}
	ask()
	return w.runWhile(end, func() bool { return !applied })
}

// configured checks a configuration change that m has applied.
func (l *invariants) configured(m *member, e *group.Entry) {
	w := m.w
	before, beforeIndex := l.configs.now(), l.configs.last
	known := e.Index <= beforeIndex
	if err := l.configs.changed(e.Index, e.Config.Config); err != nil {
		w.fail("member %s: %w", m.id, err)
		return
	}
	if known {
		return
	}
	w.trace.note("config", uint64(m.id), uint64(e.Index), uint64(len(e.Config.Config.Voters)))
	w.log.Debug("config", "member", m.id, "index", e.Index, "config", e.Config.Config)
	if e.Origin.Member != 0 {
		l.checkRequested(m, e, beforeIndex)
	}
	l.countChange(m, e, before)
	if e.Config.Config.IsJoint() && w.net.chance(w.profile.jointPercent) && !w.healing &&
		len(w.profile.faults) > 0 {
		w.after(drawMean(w.rng, 50*time.Millisecond), func() {
			if !w.healing {
				w.injectFault(pick(w.rng,
					append(slices.Clone(w.profile.faults), faultIsolateLeader, faultCrashLeader,
						faultTransfer)...))
			}
		})
	}
}

// checkRequested matches a configuration entry with the request that proposed it. The request must
// have been based on the preceding configuration (R25), and must not have been rejected.
func (l *invariants) checkRequested(m *member, e *group.Entry, before group.Index) {
	w := m.w
	c := w.proposed[e.Origin]
	switch {
	case c == nil:
		w.fail("entry %d changes the configuration to %+v, but no such change was requested",
			e.Index,
			e.Config.Config)
		return
	case c.baseIndex != before:
		w.fail("entry %d changes the configuration of entry %d, but was based on that of entry "+
			"%d: %s", e.Index, before, c.baseIndex, c.kind)
		return
	case c.appliedAt != 0:
		w.fail("entries %d and %d apply the same change: %s", c.appliedAt, e.Index, c.kind)
		return
	case c.finished && c.outcome == refused:
		w.fail("entry %d applies a change that was rejected with %q: %s", e.Index, c.err, c.kind)
		return
	}
	c.appliedAt = e.Index
	for _, id := range c.Add {
		l.promoted(w.members[id-1], c)
	}
	if e.Config.Config.IsJoint() {
		l.configs.joint, l.configs.term = c, e.Term
	}
}

const (
	// staleLeader is how long a leader that has lost its followers may act on outdated information.
	staleLeader = 4 * time.Second
	// caughtUpEntries is the lag that core.CaughtUp allows a learner.
	caughtUpEntries = core.DefaultInflightAppends / 8
)

// promoted checks that a promoted learner had nearly caught up when its promotion was requested
// (R25). Otherwise, the group would stall waiting for it.
func (l *invariants) promoted(m *member, c *change) {
	if want := l.committedBefore(c.at - staleLeader); !m.wiped && m.reached+caughtUpEntries < want {
		m.w.fail("member %s was promoted with its log at entry %d, but entry %d was committed %v "+
			"before the promotion was requested", m.id, m.reached, want, staleLeader)
	}
}

// installed counts a snapshot that m has installed.
func (l *invariants) installed(m *member, pos group.Position) {
	w := m.w
	w.counts[SnapshotsInstalled]++
	// Otherwise the member rejects the entries that follow, until a later snapshot hides that (R5).
	if term, err := m.log.Term(uint64(pos.Index)); err == nil && term != uint64(pos.Term) {
		w.fail("member %s has installed a snapshot at entry %d of term %d, but its log has term "+
			"%d for that entry", m.id, pos.Index, pos.Term, term)
	}
	if pos.Config.IsJoint() {
		w.counts[InstalledJoint]++
	}
}

// checkPosition checks m's configuration and member table.
func (l *invariants) checkPosition(m *member) {
	pos := m.driver.Position()
	if pos.Index == 0 {
		return
	}
	m.durable = m.state.DurableIndex()
	if !m.hasState {
		m.hasState = true
		if m.joins {
			m.w.counts[LearnersJoined]++
		}
		if m.wiped && pos.Config.IsVoter(m.id) {
			m.w.fail("member %s lost its disk and is a voter, but was accepted as a new member",
				m.id)
		}
		if _, known := pos.Sessions[m.id]; !known {
			// The member is a learner that has acknowledged nothing, so it has lost nothing. If the
			// group does have a session for it, the member stops as soon as its disk write
			// completes.
			m.wiped = false
		}
	}
	want := l.configs.before(pos.Index)
	if pos.ConfigIndex != want || !sameConfiguration(pos.Config, l.configs.at[want]) {
		m.w.fail("member %s has the configuration of entry %d at entry %d, expected that of "+
			"entry %d: %+v, expected %+v",
			m.id, pos.ConfigIndex, pos.Index, want, pos.Config, l.configs.at[want])
	}
	if m.table != nil && m.table.Members() != nil {
		l.checkMemberTable(m, pos)
	}
}

// memberTable is a state machine with a member table.
type memberTable interface{ Members() []store.Member }

// checkMemberTable checks that the member table matches the configuration (R23).
func (l *invariants) checkMemberTable(m *member, pos group.Position) {
	rows := m.table.Members()
	ids := make([]group.MemberID, len(rows))
	for i, row := range rows {
		ids[i] = row.ID
		if learns := !pos.Config.IsVoter(row.ID); learns != row.IsLearner {
			m.w.fail("member %s at entry %d: the member table has IsLearner for %s set to %t, "+
				"but the configuration is %+v", m.id, pos.Index, row.ID, row.IsLearner, pos.Config)
		}
	}
	if !slices.Equal(ids, pos.Config.Members()) {
		m.w.fail("member %s at entry %d: the member table has %v, but the configuration is %+v",
			m.id, pos.Index, ids, pos.Config)
	}
}

// committedBefore returns the commit index at the given time, or slightly earlier.
func (l *invariants) committedBefore(at time.Duration) uint64 {
	i, found := slices.BinarySearchFunc(l.commitTimes, at,
		func(c commitTime, at time.Duration) int { return int(c.at - at) })
	if !found {
		i--
	}
	if i < 0 {
		return 0
	}
	return l.commitTimes[i].index
}

// commitTime records when an entry was committed.
type commitTime struct {
	at    time.Duration
	index uint64
}

func (l *invariants) countChange(m *member, e *group.Entry, before group.Configuration) {
	w, now := m.w, e.Config.Config
	for _, id := range now.Members() {
		switch {
		case !before.Contains(id):
			w.counts[LearnersAdded]++
		case now.IsVoter(id) && !before.IsVoter(id):
			w.counts[LearnersPromoted]++
		case before.IsVoter(id) && !now.IsVoter(id):
			w.counts[VotersDemoted]++
		}
	}
	for _, id := range e.Config.Removed() {
		if before.IsVoter(id) {
			w.counts[VotersRemoved]++
		}
		if leader := w.leaderNow(); leader != nil && leader.id == id {
			w.counts[LeadersRemoved]++
		}
	}
	if now.Witness != before.Witness {
		w.counts[WitnessChanges]++
	}
	switch {
	case now.IsJoint():
		w.counts[JointEntered]++
	case before.IsJoint():
		if l.configs.joint != nil && l.configs.joint.kind == changeReplace {
			w.counts[ReplacesDone]++
		}
		if l.configs.term != e.Term {
			w.counts[JointInherited]++
		}
	}
	if len(now.Voters) >= 5 && len(before.Voters) < 5 {
		w.counts[GrownToFive]++
	}
}

// observedState is a state machine whose applies are checked against the invariants.
type observedState struct {
	group.StateMachine
	m *member
}

// Apply implements group.StateMachine.
func (s observedState) Apply(entries []group.Entry, pos group.Position) error {
	if err := s.m.checkApply(); err != nil {
		return err
	}
	err := s.StateMachine.Apply(entries, pos)
	if err == nil {
		s.check(entries, pos)
	}
	return err
}

// check passes applied batches and configuration changes to the invariant checks.
func (s observedState) check(entries []group.Entry, pos group.Position) {
	s.m.w.invariants.checkOrder(s.m, entries)
	for i := range entries {
		switch e := &entries[i]; {
		case s.m.forceNew && uint64(e.Index) > s.m.w.invariants.lastCommitted:
			// Skip the entries of a forced new cluster: until they are flushed, a crash may cause
			// them to be redone differently.
		case e.Config != nil:
			s.m.w.invariants.configured(s.m, e)
		case e.Index == pos.ConfigIndex: // the requested change was rejected
			s.m.w.invariants.configs.refused(e.Index)
		}
	}
}

// ApplyQuick implements group.QuickApplier, so that the loop applies some entries inline.
func (s observedState) ApplyQuick(entries []group.Entry, pos group.Position) (bool, error) {
	if s.m.isDatabaseStalled() {
		return false, nil // as the store does while it waits for a flush
	}
	if st, ok := s.m.state.(statemachine.StoreMachine); ok {
		if err := s.m.checkApply(); err != nil {
			return true, err
		}
		applied, err := st.ApplyQuick(entries, pos)
		if err == nil && applied {
			s.check(entries, pos)
		}
		return applied, err
	}
	if !s.m.w.profile.quick {
		return false, nil
	}
	return true, s.Apply(entries, pos)
}

// isWipedError reports whether a member was rejected because it has lost data that the group
// recorded for it.
func isWipedError(err error) bool { return errors.Is(err, core.ErrWiped) }
