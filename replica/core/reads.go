package core

import (
	"bytes"
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// MaxInflightReads limits the local reads in flight if Config.ConcurrentReads is set.
const MaxInflightReads = 64

// ownReads holds the local reads in flight. Each ReadIndex request is an attempt with a number of
// its own. The response to an attempt confirms every read that began before the attempt was sent,
// so a later request makes up for a lost one.
type ownReads struct {
	tag      string // distinguishes the attempts from those of another ownReads
	limit    int
	inflight []ownRead // oldest first
	attempt  uint64    // the latest attempt in this boot
	sentAt   int       // Core.ticks when it was sent
}

type ownRead struct {
	id uint64
	// first is the first attempt that can confirm the read, or 0 if the current leader has not been
	// sent one.
	first     uint64
	confirmed bool
	index     group.Index // the read index once confirmed, and until then a lower bound
}

// CanRead reports whether a Read event is allowed: no local read is in flight, or
// Config.ConcurrentReads allows another one. A read started without a leader waits for one.
func (c *Core) CanRead() bool { return len(c.read.inflight) < c.read.limit }

// InflightReads returns the number of local reads in flight. They are the most recent ones.
func (c *Core) InflightReads() int { return len(c.read.inflight) }

// maxIndexRequests limits the RequestIndex events in flight. Each costs a round of heartbeats.
const maxIndexRequests = 8

// CanRequestIndex reports whether a RequestIndex event is allowed.
func (c *Core) CanRequestIndex() bool { return len(c.index.inflight) < maxIndexRequests }

// InflightIndexRequests is like InflightReads for RequestIndex events.
func (c *Core) InflightIndexRequests() int { return len(c.index.inflight) }

func (r *ownReads) start(id uint64) { r.inflight = append(r.inflight, ownRead{id: id}) }

// restart discards the progress of all reads after a change of leader or term. That includes
// confirmed reads: their index may name an entry that was never committed, and the new leader's log
// may never grow that long.
func (r *ownReads) restart() {
	for i := range r.inflight {
		r.inflight[i] = ownRead{id: r.inflight[i].id}
	}
}

// send sends one request for all reads that need one.
func (r *ownReads) send(c *Core, now Status) {
	if len(r.inflight) == 0 || now.Role == Leader && !now.CommittedInTerm {
		return
	}
	newest := r.inflight[len(r.inflight)-1]
	if newest.confirmed || newest.first != 0 && c.ticks-r.sentAt <= max(1, c.electionTicks/2) {
		return
	}
	r.attempt++
	r.sentAt = c.ticks
	for i := len(r.inflight) - 1; i >= 0 && r.inflight[i].first == 0; i-- {
		r.inflight[i].first, r.inflight[i].index = r.attempt, c.readIndex(now.Term, 0)
	}
	c.node.ReadIndex(binary.BigEndian.AppendUint64(r.contextPrefix(c), r.attempt))
}

// contextPrefix returns the member ID, the boot number and the tag. Followed by an attempt's
// number, they form the attempt's unique ID.
func (r *ownReads) contextPrefix(c *Core) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), uint64(c.id))
	return append(binary.BigEndian.AppendUint64(b, c.boot), r.tag...)
}

// confirm handles the response to an attempt.
func (r *ownReads) confirm(c *Core, rs raft.ReadState) {
	number, ok := bytes.CutPrefix(rs.RequestCtx, r.contextPrefix(c))
	if !ok || len(number) != 8 {
		return
	}
	attempt := binary.BigEndian.Uint64(number)
	for i := range r.inflight {
		if read := &r.inflight[i]; !read.confirmed && read.first != 0 && read.first <= attempt {
			read.confirmed, read.index = true, max(read.index, group.Index(rs.Index))
		}
	}
}

// release appends the confirmed reads whose index is committed to out, in order.
func (r *ownReads) release(out []ReadIndex, committed group.Index) []ReadIndex {
	n := 0
	for ; n < len(r.inflight) && r.inflight[n].confirmed && r.inflight[n].index <= committed; n++ {
		out = append(out, ReadIndex{ID: r.inflight[n].id, Index: r.inflight[n].index})
	}
	r.inflight = slices.Delete(r.inflight, 0, n)
	return out
}

// readIndex returns the read index of the leader of term, given its commit index. It also covers
// the entries that a follower may have committed ahead of the leader (invariant R33).
func (c *Core) readIndex(term group.Term, committed uint64) group.Index {
	return max(group.Index(committed), c.early.reported.in(term))
}

// answerRead responds directly to a ReadIndex request from a follower that forms a quorum together
// with this leader, and reports whether it did. All other requests are left to Raft.
//
// Raft normally confirms leadership with a round of heartbeats (section 6.4 of the Raft thesis).
// That is unnecessary here. This member is the leader in the response's term, and the follower
// discards responses from a term lower than its own. If it accepts the response, then neither
// member had entered a later term when the response was created. A leader of a later term needs the
// vote of one of the two, so none existed, and the read index covers every acknowledged write. In a
// three-member group, this saves four of six messages and half of the latency.
//
// The skipped heartbeats would also have carried the commit index. If the follower has missed it,
// the next regular heartbeat delivers it.
func (c *Core) answerRead(m *raftpb.Message) bool {
	now := c.Status()
	if now.Role != Leader || !now.CommittedInTerm ||
		!c.config.IsQuorum(c.id, group.MemberID(m.GetFrom())) {
		return false
	}
	c.readResponses = append(c.readResponses, &raftpb.Message{
		Type: raftpb.MsgReadIndexResp.Enum(), From: m.To, To: m.From,
		Term: new(uint64(now.Term)), Entries: m.GetEntries(),
		Index: new(uint64(c.readIndex(now.Term, uint64(now.Committed)))),
	})
	return true
}

// respondToReads appends the responses that answerRead has prepared. If a read index is not yet
// committed, a MsgDurable precedes it, so that the follower need not wait for the commit index.
func (c *Core) respondToReads(out []*raftpb.Message) []*raftpb.Message {
	for _, m := range c.readResponses {
		to, reported := group.MemberID(m.GetTo()), c.early.reported.in(c.known.Term)
		if reported > c.known.Committed && c.mayReportTo(to) {
			out = append(out, c.durableMessage(to, reported))
		}
		out = append(out, m)
	}
	c.readResponses = nil
	return out
}
