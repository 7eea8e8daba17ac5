package core

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// MsgDurable is an extension to Raft with which the leader reports that its log is durable up to
// Index, an entry of its own term. The leader sends it only to a follower with which it forms a
// quorum. Once that follower has synced the entry too, the entry is committed, and the follower
// applies it without waiting a round trip for the leader's commit index (invariant R32).
//
// A client may then see an entry before the leader knows that it is committed. Every read index
// therefore covers the highest index that the leader has reported (invariant R33).
//
// docs/internals/raft-extensions.md has the safety argument. The message reuses a type that Raft
// never sends between nodes, and that a release without the extension rejects.
const MsgDurable = raftpb.MsgCheckQuorum

// termIndex identifies an entry that was appended in the given term.
type termIndex struct {
	term  group.Term
	index group.Index
}

// in returns the index if the entry belongs to term, and otherwise 0.
func (p termIndex) in(term group.Term) group.Index {
	if p.term != term {
		return 0
	}
	return p.index
}

// advance moves p forward to the given entry.
func (p *termIndex) advance(term group.Term, index group.Index) {
	if term > p.term || term == p.term && index > p.index {
		*p = termIndex{term, index}
	}
}

// earlyCommit is the state behind MsgDurable. None of it is persistent: a restarted leader never
// leads the same term again, and a restarted follower waits for the next report.
type earlyCommit struct {
	synced   termIndex // the last entry known to be durable in the local log
	received termIndex // follower: the highest index that the leader has reported
	reported termIndex // leader: the highest index reported to any follower
	// proposers holds the followers that have forwarded batches in the current term.
	proposers []proposer
}

// proposer is the leader's record of a follower whose clients wait for their batches.
type proposer struct {
	id       group.MemberID
	waiting  []group.Index // its entries that are not yet durable on the leader, ascending
	reported group.Index   // the highest index reported to it
}

// noteSynced records the entries that a completed log write has made durable.
func (c *Core) noteSynced(responses []*raftpb.Message) {
	for _, m := range responses {
		if m.GetType() == raftpb.MsgStorageAppendResp && m.GetLogTerm() == m.GetTerm() {
			c.early.synced.advance(group.Term(m.GetTerm()), group.Index(m.GetIndex()))
		}
	}
}

// noteProposers records which followers wait for the entries that the leader is appending.
func (c *Core) noteProposers(entries []*raftpb.Entry) {
	if c.known.Role != Leader || len(entries) == 0 || !c.pipelining() {
		return
	}
	for _, e := range entries {
		id := group.Proposer(e.GetData())
		if e.GetType() != raftpb.EntryNormal || id == c.id || !c.config.IsVoter(id) {
			continue
		}
		i := slices.IndexFunc(c.early.proposers, func(p proposer) bool { return p.id == id })
		if i < 0 {
			i = len(c.early.proposers)
			c.early.proposers = append(c.early.proposers, proposer{id: id})
		}
		p := &c.early.proposers[i]
		p.waiting = append(p.waiting, group.Index(e.GetIndex()))
	}
}

// reportDurable appends a MsgDurable for each follower whose batches have become durable on the
// leader but are not yet committed. A group whose clients all use the leader sends none.
func (c *Core) reportDurable(out []*raftpb.Message) []*raftpb.Message {
	synced := c.early.synced.in(c.known.Term)
	for i := range c.early.proposers {
		p := &c.early.proposers[i]
		n, _ := slices.BinarySearch(p.waiting, synced+1)
		if n == 0 {
			continue
		}
		last := p.waiting[n-1]
		p.waiting = slices.Delete(p.waiting, 0, n)
		if last > c.known.Committed && c.mayReportTo(p.id) {
			p.reported = last
			c.early.reported.advance(c.known.Term, last)
			out = append(out, c.durableMessage(p.id, last))
		}
	}
	return out
}

// mayReportTo reports whether this member is the leader and forms a quorum with follower id, in a
// configuration that no entry of its log changes. Only the leader can decide that, because the
// follower may not have applied the latest change.
func (c *Core) mayReportTo(id group.MemberID) bool {
	return c.known.Role == Leader && c.acceptsChange() && c.config.IsQuorum(c.id, id)
}

func (c *Core) durableMessage(to group.MemberID, index group.Index) *raftpb.Message {
	return &raftpb.Message{
		Type: MsgDurable.Enum(), From: new(uint64(c.id)), To: new(uint64(to)),
		Term: new(uint64(c.known.Term)), Index: new(uint64(index)),
	}
}

// ReportedDurable returns the index up to which this leader has enabled follower id to commit its
// own batches without a commit notice, or 0.
func (c *Core) ReportedDurable(id group.MemberID) group.Index {
	for _, p := range c.early.proposers {
		if p.id == id {
			return p.reported
		}
	}
	return 0
}

// commitEarly commits the entries that are durable on both the leader and this follower. Both
// indexes name entries of the current term, so the two logs are identical up to the lower one.
func (c *Core) commitEarly() {
	now := c.known
	index := min(c.early.synced.in(now.Term), c.early.received.in(now.Term))
	if index <= now.Committed || now.Leader == 0 || now.Role == Leader {
		return
	}
	c.commitThrough(termIndex{now.Term, index})
}
