package core

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// MaxInflightBatches limits the local batches in flight while Config.Pipelining reports true. The
// batches of three members together fit in DefaultInflightAppends.
const MaxInflightBatches = 64

// ownBatches holds the locally proposed batches that have not been applied.
//
// Every batch that is proposed while another is in flight is marked as pipelined, and the Applier
// skips it unless it directly follows its predecessor (invariant R31). The batches that have been
// applied are therefore always a prefix of those proposed, and recovery from any loss or reordering
// is to send the remainder again, in order.
type ownBatches struct {
	origin   group.Origin // of the latest batch
	inflight []ownBatch   // oldest first; the last one is origin
	bytes    int          // total size of inflight
	limits   Limits
	sent     int // length of the prefix of inflight that the current leader was sent
	logged   int // length of the prefix of inflight that has come back in that leader's entries
	// quietSince is Core.ticks at the last probe or when logged last grew. probed is set if it was
	// a probe. backoff is the number of times that the timeout for a large probe has doubled.
	quietSince, backoff int
	probed              bool
	// resentThrough is the latest batch at the time of the last retransmission, or 0 if a batch has
	// been applied since. Earlier copies of the batches up to it may still be skipped, which is no
	// reason to send them once more.
	resentThrough uint64
}

type ownBatch struct {
	data []byte
	// size is the original length of data. It counts after a withdrawal too, because the original
	// may still be on its way.
	size   int
	sentAt int // Core.ticks when the batch was last sent
}

// CanPropose reports whether a Propose event is allowed: a leader is known, this member has a
// state, and either no local batch is in flight or Config.Pipelining allows another one.
func (c *Core) CanPropose() bool {
	b := &c.own
	return c.known.Leader != 0 && !c.blank && (len(b.inflight) == 0 ||
		len(b.inflight) < MaxInflightBatches && b.hasSpace(c.config) && c.pipelining())
}

// windowsDivisor limits the batches in flight of all members together to this fraction of
// Limits.UncommittedBytes. The rest is for each member's last batch, which may exceed its share,
// and for entries that the leader has yet to apply.
const windowsDivisor = 4

// hasSpace reports whether the size of the batches in flight allows another one. A leader that has
// reached Limits.UncommittedBytes silently drops a forwarded batch, which can then wait for an
// election timeout, so each member keeps to a share of that limit.
func (b *ownBatches) hasSpace(config group.Configuration) bool {
	members := uint64(max(len(config.Voters)+len(config.Learners), 1))
	return uint64(b.bytes) < min(b.limits.InflightBytes,
		b.limits.UncommittedBytes/windowsDivisor/members)
}

// OwnBatch returns the origin of the latest local batch and whether it is still in flight.
func (c *Core) OwnBatch() (group.Origin, bool) { return c.own.origin, len(c.own.inflight) > 0 }

// InflightBatches returns the number of local batches in flight. They are the most recent ones.
func (c *Core) InflightBatches() int { return len(c.own.inflight) }

func (b *ownBatches) start(c *Core, commands [][]byte) {
	pipelined := len(b.inflight) > 0
	if pipelined && (len(b.inflight) >= MaxInflightBatches || !c.pipelining()) {
		panic(fmt.Sprintf("batch %d proposed while %d batches are in flight", b.origin.Seq+1,
			len(b.inflight)))
	}
	b.origin = group.Origin{Member: c.id, Boot: c.boot, Seq: b.origin.Seq + 1}
	data := group.Batch{Origin: b.origin, Commands: commands, Pipelined: pipelined}.Encode()
	b.inflight = append(b.inflight, ownBatch{data: data, size: len(data)})
	b.bytes += len(data)
}

// announceStart proposes an empty batch for a learner that has never proposed one. This records in
// the group's state that the learner's disk is in use (invariant R24), which is a precondition for
// promoting it.
func (b *ownBatches) announceStart(c *Core) {
	if len(b.inflight) == 0 && !c.hasSession && slices.Contains(c.config.Learners, c.id) {
		b.start(c, nil)
	}
}

// send passes the batches that the current leader does not have to Raft, in order.
func (b *ownBatches) send(c *Core, now Status) {
	// A batch in the leader's own log cannot be lost, but a forwarded one can.
	if now.Role != Leader {
		b.probe(c)
	}
	for b.sent < len(b.inflight) {
		// Batches that share a message cannot overtake each other.
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(c.id))}
		for i, size := b.sent, 0; i < len(b.inflight) && size < DefaultAppendBytes; i++ {
			b.inflight[i].sentAt = c.ticks
			m.Entries = append(m.Entries, &raftpb.Entry{Data: b.inflight[i].data})
			size += len(b.inflight[i].data)
		}
		// Raft drops proposals during a leadership transfer or when too much is uncommitted. The
		// next step retries.
		if c.node.Step(m) != nil {
			return
		}
		b.sent += len(m.Entries)
	}
}

const (
	// smallProbeBytes is the size up to which a probe is sent without backoff.
	smallProbeBytes = 1 << 10
	// probeBytesPerTimeout is the size for which a probe waits one more election timeout.
	probeBytesPerTimeout = 1 << 20
	// maxProbeBackoff limits the timeout for a probe to 8 times the first one.
	maxProbeBackoff = 3
)

// probe makes the next send repeat the last batch, if none has reached the leader's log for a
// timeout. A timeout cannot distinguish loss from a slow link or disk, and sending all batches
// again would make those slower still. If an earlier batch was in fact lost, the probe is skipped,
// and that causes the retransmission. TCP calls this a tail loss probe (RFC 8985).
func (b *ownBatches) probe(c *Core) {
	if b.logged >= b.sent || b.sent < len(b.inflight) {
		return
	}
	size := len(b.inflight[b.sent-1].data)
	timeout := c.electionTicks * (1 + size/probeBytesPerTimeout)
	if size > smallProbeBytes {
		timeout <<= b.backoff
	}
	if b.quietTicks(c) > timeout {
		b.sent, b.resentThrough = b.sent-1, 0
		b.quietSince, b.probed, b.backoff = c.ticks, true, min(b.backoff+1, maxProbeBackoff)
	}
}

// quietTicks returns how long the first batch that is not logged has waited without progress.
func (b *ownBatches) quietTicks(c *Core) int {
	return c.ticks - max(b.quietSince, b.inflight[b.logged].sentAt)
}

// noteLogged looks for the batches in flight among the entries that this member is appending. An
// entry of the current term is in the leader's log, and cannot be lost before the term ends.
func (b *ownBatches) noteLogged(c *Core, entries []*raftpb.Entry) {
	if b.logged == len(b.inflight) {
		return
	}
	before, prompt := b.logged, !b.probed && b.quietTicks(c) <= c.electionTicks
	for _, e := range entries {
		next := b.origin
		next.Seq -= uint64(len(b.inflight) - b.logged - 1)
		if h, ok := batchHeader(e); ok && h.Origin == next && b.logged < len(b.inflight) &&
			group.Term(e.GetTerm()) == c.known.Term {
			b.logged++
		}
	}
	if b.logged > before {
		b.sent, b.quietSince, b.probed = max(b.sent, b.logged), c.ticks, false
		if prompt {
			b.backoff = 0
		}
	}
}

// withdraw implements the Withdraw event. The batch keeps its sequence number, even if it becomes
// empty, so at most one version of it is applied.
func (b *ownBatches) withdraw(seq uint64, positions []int) {
	behind := b.origin.Seq - seq
	if behind >= uint64(len(b.inflight)) {
		return // already applied
	}
	own := &b.inflight[len(b.inflight)-1-int(behind)]
	batch, err := group.DecodeBatch(own.data)
	if err != nil {
		panic(fmt.Sprintf("local batch %d: %v", seq, err))
	}
	kept := batch.Commands[:0]
	for i, command := range batch.Commands {
		if _, withdrawn := slices.BinarySearch(positions, i); !withdrawn {
			kept = append(kept, command)
		}
	}
	batch.Commands = kept
	own.data = batch.Encode()
}

// restart makes the next send start over with the oldest batch, for the leader of a new term.
func (b *ownBatches) restart() {
	b.logged, b.backoff = 0, 0
	b.resend()
}

// resend makes the next send start over with the oldest batch that the leader may lack.
func (b *ownBatches) resend() { b.sent, b.resentThrough = b.logged, b.origin.Seq }

// skipped handles the report that batch seq was committed ahead of its predecessor, which was
// therefore lost or delayed. Zero means that no batch was.
func (b *ownBatches) skipped(seq uint64) {
	if seq > max(b.resentThrough, b.origin.Seq-uint64(len(b.inflight))) {
		b.resend()
	}
}

// appliedTo releases the batches that the state at p includes.
func (b *ownBatches) appliedTo(p group.Position) {
	oldest := b.origin
	oldest.Seq -= uint64(len(b.inflight)) - 1
	n := 0
	for ; n < len(b.inflight) && p.Seen(oldest); n++ {
		b.bytes -= b.inflight[n].size
		oldest.Seq++
		b.resentThrough = 0
	}
	b.inflight = slices.Delete(b.inflight, 0, n)
	b.sent, b.logged = max(0, b.sent-n), max(0, b.logged-n)
}
