package etcddir

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// Change is a membership change in the WAL. etcd validates a change only when it applies the entry,
// so the WAL also holds rejected changes.
type Change struct {
	Kind raftpb.ConfChangeType
	ID   uint64
	// Member is the added or updated member. It is empty for a removal.
	Member etcdsnap.Member
	// Promote means that a learner becomes a voter. Member is then ignored.
	Promote bool
	// OmitsLearnerFlag is set for an update that describes the member as a voter, as all of etcd's
	// own updates do. Older releases then clear the flag; see Membership.ListAsVoter.
	OmitsLearnerFlag bool
}

// DecodeChange decodes a configuration change entry.
func DecodeChange(e *raftpb.Entry) (Change, error) {
	var cc raftpb.ConfChange
	if e.GetType() != raftpb.EntryConfChange {
		return Change{}, fmt.Errorf("%w: entry %d has type %v, which etcd does not write",
			ErrDamaged, e.GetIndex(), e.GetType())
	}
	if err := proto.Unmarshal(e.GetData(), &cc); err != nil {
		return Change{}, fmt.Errorf("%w: entry %d: %w", ErrDamaged, e.GetIndex(), err)
	}
	c := Change{Kind: cc.GetType(), ID: cc.GetNodeId()}
	if _, known := raftpb.ConfChangeType_name[int32(c.Kind)]; !known {
		return c, unknownEntry(e)
	}
	if c.Kind == raftpb.ConfChangeRemoveNode {
		return c, nil
	}
	var context struct {
		etcdsnap.Member
		IsPromote bool `json:"isPromote"`
	}
	if err := json.Unmarshal(cc.GetContext(), &context); err != nil || context.ID != c.ID {
		return c, fmt.Errorf("%w: entry %d changes member %x, but has the invalid context %q",
			ErrDamaged,
			e.GetIndex(), c.ID, cc.GetContext())
	}
	c.Member, c.Promote = context.Member, context.IsPromote
	c.OmitsLearnerFlag = c.Kind == raftpb.ConfChangeUpdateNode && !context.IsLearner
	c.Member.IsLearner = c.Kind == raftpb.ConfChangeAddLearnerNode
	return c, nil
}

// Membership is etcd's view of the members at one log entry.
type Membership struct {
	// table is etcd's member table, against which it validates changes. It can be stale:
	// etcdctl 3.4 leaves the old members in it when it restores a snapshot.
	table map[uint64]etcdsnap.Member
	// isLearner has an element for each member of the Raft configuration.
	isLearner map[uint64]bool
	removed   map[uint64]bool
}

func newMembership() *Membership {
	return &Membership{
		table: map[uint64]etcdsnap.Member{}, isLearner: map[uint64]bool{},
		removed: map[uint64]bool{},
	}
}

// NewMembership returns the membership of a cluster whose member table matches its Raft
// configuration.
func NewMembership(members []etcdsnap.Member, removed []uint64) *Membership {
	m := newMembership()
	for _, row := range members {
		m.table[row.ID], m.isLearner[row.ID] = row, row.IsLearner
	}
	for _, id := range removed {
		m.removed[id] = true
	}
	return m
}

// Membership returns a copy of the membership at Index.
func (d *Directory) Membership() *Membership {
	m := d.membership
	return &Membership{maps.Clone(m.table), maps.Clone(m.isLearner), maps.Clone(m.removed)}
}

// configure adds the members of a Raft configuration.
func (m *Membership) configure(c *raftpb.ConfState) {
	for _, id := range c.GetVoters() {
		m.isLearner[id] = false
	}
	for _, id := range c.GetLearners() {
		m.isLearner[id] = true
	}
}

// Apply applies a change if etcd accepts it, and reports whether the change affects a member
// of the Raft configuration. A maxLearners of 0 means no limit.
func (m *Membership) Apply(c Change, maxLearners int) bool {
	row, exists := m.table[c.ID]
	_, configured := m.isLearner[c.ID]
	switch {
	case m.removed[c.ID]:
		return false
	case c.Kind == raftpb.ConfChangeRemoveNode:
		if exists {
			delete(m.table, c.ID)
			delete(m.isLearner, c.ID)
			m.removed[c.ID] = true
		}
		return exists && configured
	case c.Kind == raftpb.ConfChangeUpdateNode:
		if !exists || m.urlTaken(c) {
			return false
		}
		row.PeerURLs = c.Member.PeerURLs
	case c.Promote:
		if !row.IsLearner || !configured {
			return false
		}
		row.IsLearner, m.isLearner[c.ID] = false, false
	default:
		if exists || m.urlTaken(c) ||
			c.Member.IsLearner && maxLearners > 0 && m.learners() >= maxLearners {
			return false
		}
		row, m.isLearner[c.ID], configured = c.Member, c.Member.IsLearner, true
	}
	m.table[c.ID] = row
	return configured
}

// ListsAsLearner reports whether a member has the learner flag in etcd's member table.
func (m *Membership) ListsAsLearner(id uint64) bool { return m.table[id].IsLearner }

// ListAsVoter clears the learner flag of an existing member. It remains a learner in Raft, but etcd
// rejects its promotion and does not count it toward the limit on learners.
func (m *Membership) ListAsVoter(id uint64) {
	row := m.table[id]
	row.IsLearner = false
	m.table[id] = row
}

// urlTaken reports whether another member has one of the peer URLs in c.
func (m *Membership) urlTaken(c Change) bool {
	for id, other := range m.table {
		for _, url := range other.PeerURLs {
			if id != c.ID && slices.Contains(c.Member.PeerURLs, url) {
				return true
			}
		}
	}
	return false
}

func (m *Membership) learners() (n int) {
	for _, row := range m.table {
		if row.IsLearner {
			n++
		}
	}
	return n
}
