package driver

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// outbox groups messages by recipient, in a deterministic order, which a map would not give the
// simulator. A group has few members, so a linear search is fast. It belongs to one goroutine.
type outbox []outboxEntry

type outboxEntry struct {
	to       group.MemberID
	messages []*raftpb.Message
}

func (o *outbox) add(to group.MemberID, msg *raftpb.Message) {
	for i := range *o {
		entry := &(*o)[i]
		if entry.to == to {
			entry.messages = append(entry.messages, msg)
			return
		}
	}
	*o = append(*o, outboxEntry{to, []*raftpb.Message{msg}})
}

// flush sends all collected messages.
func (o *outbox) flush(env Environment) {
	for i := range *o {
		entry := &(*o)[i]
		if len(entry.messages) > 0 {
			env.Send(entry.to, entry.messages)
			entry.messages = nil // the transport now owns the slice
		}
	}
}
