package sim

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file has the invariants of pipelined batches, early commit and concurrent reads.

// drawPipelining draws the entry that enables pipelining: the first in half of the runs, none in an
// eighth, and otherwise one that is applied during the faults.
func drawPipelining(rng *rand.Rand, p *profile) {
	switch n := rng.IntN(8); {
	case n == 0:
		p.pipelineFrom = math.MaxUint64
	case n < 4:
		p.pipelineFrom = group.Index(2 + rng.IntN(300))
	}
}

// pipelining implements driver.Config.Pipelining. Like a replicated feature level, it changes on
// each member when that member applies a certain entry, and a crash can undo the change.
func (m *member) pipelining() bool {
	return m.driver.Position().Index >= m.w.profile.pipelineFrom
}

// pipelineInvariants holds the state needed to check invariants R31 to R33.
type pipelineInvariants struct {
	// holders lists the members that have ever written each entry to their log.
	holders map[entryID][]group.MemberID
	// batches holds the last batch that was applied for each boot of a member.
	batches map[bootID]appliedBatch
	// reports holds the highest index that was sent to each member in a core.MsgDurable.
	reports map[memberTerm]group.Index
	// commitIndex is the highest commit index of any member.
	commitIndex group.Index
}

type bootID struct {
	member group.MemberID
	boot   uint64
}

type appliedBatch struct {
	seq   uint64
	index group.Index
}

// requireLevel checks that m uses a feature only after the entry that enables it was committed.
func (l *invariants) requireLevel(m *member, feature string) {
	if group.Index(l.lastCommitted) < m.w.profile.pipelineFrom {
		m.w.fail("member %s uses %s before the feature level has risen", m.id, feature)
	}
}

// holds records that m is writing e to its log.
func (l *invariants) holds(m *member, e *raftpb.Entry) {
	id := entryID{e.GetIndex(), e.GetTerm()}
	if len(l.holders[id]) == 0 && e.GetType() == raftpb.EntryNormal {
		if b, err := group.DecodeBatch(e.GetData()); err == nil && b.Pipelined {
			m.w.counts[BatchesPipelined]++
			l.requireLevel(m, "a pipelined batch")
		}
	}
	if !slices.Contains(l.holders[id], m.id) {
		l.holders[id] = append(l.holders[id], m.id)
	}
}

// checkQuorum checks that a quorum has written e, which m is the first to treat as committed (R32).
// The leader's configuration may be one change behind.
func (l *invariants) checkQuorum(m *member, e *raftpb.Entry) {
	holders, term := l.holders[entryID{e.GetIndex(), e.GetTerm()}], group.Term(e.GetTerm())
	latest := l.configs.order[max(0, len(l.configs.order)-2):]
	if !slices.ContainsFunc(latest, func(at group.Index) bool {
		config := l.configs.at[at]
		return config.IsQuorum(m.w.witnesses.withWitnesses(config, holders, term)...)
	}) {
		m.w.fail("member %s commits entry %d of term %d, which only members %v have written", m.id,
			e.GetIndex(), e.GetTerm(), holders)
	}
	if leader := l.leaders[term]; leader != 0 && leader != m.id {
		if at := m.w.members[leader-1]; at.up && at.role == core.Leader &&
			uint64(at.driver.Leadership().Committed) < e.GetIndex() {
			m.w.counts[EarlyCommits]++
		}
	}
}

// reportsDurable checks a core.MsgDurable that m sends (R32).
func (l *invariants) reportsDurable(m *member, msg *raftpb.Message) {
	l.requireLevel(m, "early commit")
	pos := m.driver.Position()
	if uint64(pos.Index) >= msg.GetIndex() {
		return
	}
	entries, err := m.log.Entries(uint64(pos.Index)+1, msg.GetIndex()+1, math.MaxUint64)
	if err != nil {
		m.w.fail("member %s reports entry %d as durable: %w", m.id, msg.GetIndex(), err)
	}
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			m.w.fail("member %s reports entry %d as durable before it has applied the "+
				"configuration change at entry %d", m.id, msg.GetIndex(), e.GetIndex())
		}
	}
}

// noteReport records a core.MsgDurable.
func (l *invariants) noteReport(msg *raftpb.Message) {
	if msg.GetType() == core.MsgDurable {
		key := memberTerm{group.MemberID(msg.GetTo()), group.Term(msg.GetTerm())}
		l.reports[key] = max(l.reports[key], group.Index(msg.GetIndex()))
	}
}

// checkCommitIndex checks that a follower is the first to commit an entry only if the leader of its
// current term has reported that entry as durable (R32).
func (l *invariants) checkCommitIndex(m *member, s core.Status) {
	if s.Committed <= l.commitIndex {
		return
	}
	// A bootstrap and a forced new cluster commit entries on disk, before the first step.
	restored := s.Committed <= max(group.Index(m.log.HardState().GetCommit()), s.Applied)
	if s.Role != core.Leader && m.role != core.Leader && !restored &&
		s.Committed > l.reports[memberTerm{m.id, s.Term}] {
		m.w.fail("member %s commits entry %d, which the leader of term %d has neither committed "+
			"nor reported as durable", m.id, s.Committed, s.Term)
	}
	l.commitIndex = s.Committed
}

// loseAppends makes a leader report entries as durable that never reach its followers, and then
// crashes it. Copies of the reports arrive in the next term, in which the indexes are used again.
func (m *member) loseAppends() {
	w := m.w
	w.net.losingAppends = m.id
	w.after(drawTime(w.rng, 0, 500*time.Millisecond), func() {
		if w.net.losingAppends = 0; m.up && !w.healing {
			m.injectFault(faultCrash)
		}
	})
}

// checkOrder checks that the batches of each boot of a member are applied in order, without gaps
// and at one index each (R31).
func (l *invariants) checkOrder(m *member, entries []group.Entry) {
	for i := range entries {
		e := &entries[i]
		id := bootID{e.Origin.Member, e.Origin.Boot}
		last := l.batches[id]
		if e.Config != nil || e.Origin.Seq == 0 || e.Index <= last.index {
			continue
		}
		if e.Origin.Seq != last.seq+1 {
			m.w.fail("member %s applies batch %d of member %s at entry %d, after its batch %d",
				m.id, e.Origin.Seq, id.member, e.Index, last.seq)
		}
		l.batches[id] = appliedBatch{e.Origin.Seq, e.Index}
	}
}

// checkReadIndex checks that a read's index covers every entry that any member had committed when
// the read began (R33).
func (l *invariants) checkReadIndex(m *member, r *request, index group.Index) {
	if uint64(index) < r.committed {
		m.w.fail("member %s serves a read at index %d, but entry %d was committed before the "+
			"read began", m.id, index, r.committed)
	}
}
