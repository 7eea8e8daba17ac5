package etcddir

import (
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// findMembers determines the members at Index from the source that etcd itself uses.
//
// etcd 3.5 does not keep the member table in the database up to date. It loads its v2 store
// from the last snapshot file and validates every logged change again. Later versions, which
// record a storage version, use the table. In all versions, only the Raft configuration
// decides which members vote.
func (d *Directory) findMembers(storage string) error {
	d.skipBootstrap()
	if d.mayBeEmpty && d.Index == 0 {
		d.membership = newMembership()
		return nil
	}
	stored, err := d.storedMembership()
	if err != nil {
		return err
	}
	if d.v2, err = d.readV2Snapshot(); err != nil && storage == "" {
		return err
	}
	if storage == "" && (d.v2 != nil || d.Log.First == 1) {
		d.membership, err = d.replayMembership(stored)
	} else {
		d.membership, err = stored, d.findConfiguration(stored)
	}
	if err != nil {
		return err
	}
	m := d.membership
	for _, id := range slices.Sorted(maps.Keys(m.isLearner)) {
		row, ok := m.table[id]
		if !ok {
			return fmt.Errorf("%w: member %x is in the Raft configuration but not in the member "+
				"table: restore the cluster from a snapshot", ErrDamaged, id)
		}
		row.IsLearner = m.isLearner[id]
		d.Members = append(d.Members, row)
	}
	d.Removed = slices.Sorted(maps.Keys(m.removed))
	if len(d.Members) == 0 {
		return fmt.Errorf("%w: etcd has recorded no members and has no data: move %s away and "+
			"start this member as a new one", ErrDamaged, d.fs.PathJoin(d.Path, memberDir))
	}
	return nil
}

// skipBootstrap advances Index past the changes that bootstrap a cluster, in case etcd crashed
// before it applied them to the database. They are the first entries, and are committed and
// identical on all members.
func (d *Directory) skipBootstrap() {
	for i, e := range d.Log.history.cluster {
		index := e.GetIndex()
		if index != uint64(i+1) || e.GetType() == raftpb.EntryNormal || e.GetTerm() != 1 ||
			index > d.Log.Commit {
			return
		}
		if index > d.Index {
			d.Index, d.Term = index, 1
		}
	}
}

// storedMembership reads the member table of the database. The result has no Raft configuration
// yet.
func (d *Directory) storedMembership() (*Membership, error) {
	m := newMembership()
	rows, err := d.Database.Members()
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		m.table[row.ID] = row
	}
	removed, err := d.Database.RemovedMembers()
	for _, id := range removed {
		m.removed[id] = true
	}
	return m, err
}

// wasAdded reports whether a member is, or once was, in the table.
func (m *Membership) wasAdded(id uint64) bool {
	_, ok := m.table[id]
	return ok || m.removed[id]
}

// clusterEntries returns the WAL entries that change cluster metadata (see history.cluster), from
// just after the given index up to d.Index.
func (d *Directory) clusterEntries(after uint64) []*raftpb.Entry {
	return slices.DeleteFunc(slices.Clone(d.Log.history.cluster), func(e *raftpb.Entry) bool {
		return e.GetIndex() <= after || e.GetIndex() > d.Index
	})
}

// replayMembership rebuilds the membership as etcd 3.5 does.
func (d *Directory) replayMembership(stored *Membership) (*Membership, error) {
	m, after := newMembership(), uint64(0)
	if d.v2 != nil {
		var err error
		if m, err = d.v2.membership(); err != nil {
			return nil, err
		}
		after = d.v2.index
	}
	final, err := d.Database.ConfState()
	if err != nil {
		return nil, err
	}
	for _, e := range d.clusterEntries(after) {
		if e.GetType() == raftpb.EntryNormal {
			req, _ := DecodeRequest(e) // CheckContents reports the error
			set := req.GetClusterMemberAttrSet()
			if row, ok := m.table[set.GetMember_ID()]; ok {
				row.Name = set.GetMemberAttributes().GetName()
				row.ClientURLs = set.GetMemberAttributes().GetClientUrls()
				m.table[row.ID] = row
			}
			continue
		}
		c, err := DecodeChange(e)
		if err != nil {
			return nil, err
		}
		maxLearners := 1
		if stored.wasAdded(c.ID) {
			maxLearners = 0 // etcd accepted it, whatever the limit was
		}
		accepted := m.Apply(c, maxLearners)
		if accepted && c.Kind == raftpb.ConfChangeUpdateNode &&
			slices.Contains(final.Learners, c.ID) && (d.promotedAfter(e.GetIndex(), c.ID) ||
			stored.wasAdded(c.ID) && !stored.ListsAsLearner(c.ID)) {
			// Older releases clear the learner flag in the table on an update, and then
			// reject the promotion.
			m.ListAsVoter(c.ID)
		}
	}
	return m, nil
}

// promotedAfter reports whether a promotion of a member was logged between an index and Index.
func (d *Directory) promotedAfter(index, id uint64) bool {
	return slices.ContainsFunc(d.clusterEntries(index), func(e *raftpb.Entry) bool {
		c, err := DecodeChange(e)
		return err == nil && c.Promote && c.ID == id
	})
}

// findConfiguration adds the Raft configuration at Index to the stored member table. It starts from
// the last snapshot record in the WAL. The table shows which later changes etcd accepted.
func (d *Directory) findConfiguration(m *Membership) error {
	snapRecord := d.Log.Newest()
	if snapRecord.Config == nil && (snapRecord.Index > 0 || d.Log.First != 1) {
		return fmt.Errorf("%w: no snapshot in %s records the Raft configuration: restore the "+
			"*.snap files, or remove this member from the cluster and add it back with an empty "+
			"data directory", ErrDamaged, d.snap)
	}
	final, err := d.Database.ConfState()
	if err != nil {
		return err
	}
	m.configure(snapRecord.Config)
	for _, e := range d.clusterEntries(snapRecord.Index) {
		if e.GetType() == raftpb.EntryNormal {
			continue
		}
		c, err := DecodeChange(e)
		if err != nil {
			return err
		}
		_, configured := m.isLearner[c.ID]
		switch {
		case c.Kind == raftpb.ConfChangeUpdateNode:
		case c.Kind == raftpb.ConfChangeRemoveNode:
			if m.removed[c.ID] {
				delete(m.isLearner, c.ID)
			}
		case c.Promote:
			if configured && !slices.Contains(final.Learners, c.ID) {
				m.isLearner[c.ID] = false
			}
		case !configured && m.wasAdded(c.ID):
			m.isLearner[c.ID] = c.Member.IsLearner
		}
	}
	maps.DeleteFunc(m.isLearner, func(id uint64, _ bool) bool { return m.removed[id] })
	return nil
}
