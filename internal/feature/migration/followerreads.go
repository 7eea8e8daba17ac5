package migration

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// read is a pending linearizable read.
type read struct {
	// finish is called once, with an applied index or an error.
	finish   func(group.Index, error)
	deadline int
	// firstID is the first ReadIndex request that is sent after the read began. The response to
	// that request or to any later one is valid for the read.
	firstID uint64
	index   group.Index // once it is confirmed
}

// reads tracks this member's linearizable reads. As in etcd, one ReadIndex request is in flight at
// a time. A retry has a new ID, because Raft must not see the same ID twice.
type reads struct {
	unconfirmed, confirmed []read // oldest first
	lastID                 uint64
	// inflight is set from the request lastID until its response. The request was sent to the
	// leader of term at the tick sentAt.
	inflight bool
	term     group.Term
	sentAt   int
}

// read begins a linearizable read.
func (c *followerCore) read(finish func(group.Index, error)) {
	c.reads.unconfirmed = append(c.reads.unconfirmed,
		read{finish: finish, deadline: c.ticks + c.waitTicks, firstID: c.reads.lastID + 1})
}

func (r *reads) send(c *followerCore) {
	if len(r.unconfirmed) == 0 || c.leader() == 0 ||
		r.inflight && r.term == c.term() && c.ticks < r.sentAt+c.fraction(3) {
		return
	}
	r.lastID++
	r.inflight, r.term, r.sentAt = true, c.term(), c.ticks
	c.node.ReadIndex(binary.BigEndian.AppendUint64(nil, r.lastID))
}

func (r *reads) confirm(c *followerCore, state raft.ReadState) {
	if len(state.RequestCtx) != 8 {
		return
	}
	id := binary.BigEndian.Uint64(state.RequestCtx)
	if id > r.lastID {
		return // from before a restart
	}
	r.inflight = r.inflight && id != r.lastID
	n := 0
	for ; n < len(r.unconfirmed) && r.unconfirmed[n].firstID <= id; n++ {
		r.unconfirmed[n].index = group.Index(state.Index)
	}
	r.confirmed = append(r.confirmed, r.unconfirmed[:n]...)
	r.unconfirmed = slices.Delete(r.unconfirmed, 0, n)
	r.release(c)
}

// release completes the reads whose index has been applied.
func (r *reads) release(c *followerCore) {
	r.confirmed = slices.DeleteFunc(r.confirmed, func(one read) bool {
		if one.index > c.applied.Index {
			return false
		}
		one.finish(c.applied.Index, nil)
		return true
	})
}

// expire fails the reads that have timed out.
func (r *reads) expire(c *followerCore) {
	cause := replica.ErrTimedOut
	if c.leader() == 0 {
		cause = replica.ErrNoLeader
	}
	expired := func(one read) bool {
		if c.ticks <= one.deadline {
			return false
		}
		one.finish(0, fmt.Errorf("%w: read not served after %d ticks", cause, c.waitTicks))
		return true
	}
	r.unconfirmed = slices.DeleteFunc(r.unconfirmed, expired)
	r.confirmed = slices.DeleteFunc(r.confirmed, expired)
}

func (r *reads) stop(cause error) {
	for _, one := range slices.Concat(r.confirmed, r.unconfirmed) {
		one.finish(0, cause)
	}
	r.confirmed, r.unconfirmed = nil, nil
}
