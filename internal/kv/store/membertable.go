package store

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	metaMembers = "mmembers" // the member table: a JSON array, sorted by ID
	metaLineage = "mlineage" // MemberTable.Lineage, if it is not empty
	// metaRemoved is a key prefix, followed by the 8-byte ID of a removed member. The value is the
	// index of the entry that removed the member, as a varint.
	metaRemoved = "mremoved/"
)

// memberTable holds the MemberTable of an open database.
type memberTable struct {
	cell[MemberTable]
	newlyRemoved []group.MemberID // members removed by the current batch
}

func (t *memberTable) list() []Member { return t.value.Rows }

// setConfigIndex updates the configuration index, which advances even if a change is rejected, and
// reports whether it has moved. The table need not be written, because the position has it.
func (t *memberTable) setConfigIndex(index group.Index) (moved bool) {
	if t.value.ConfigIndex == index {
		return false
	}
	next := t.load()
	next.ConfigIndex = index
	t.value = &next
	return true
}

func (t *memberTable) forgetChanges() {
	t.changed = false
	t.newlyRemoved = nil
}

func removedKey(id group.MemberID) []byte {
	return binary.BigEndian.AppendUint64([]byte(metaRemoved), uint64(id))
}

func (t *memberTable) write(b pebbledb.Batch) error {
	now := t.load()
	removedAt := binary.AppendUvarint(nil, uint64(now.ConfigIndex))
	for _, id := range t.newlyRemoved {
		if err := b.Set(removedKey(id), removedAt); err != nil {
			return err
		}
	}
	if now.Lineage != "" {
		if err := b.Set([]byte(metaLineage), []byte(now.Lineage)); err != nil {
			return err
		}
	}
	if err := writeWitness(b, now.Witness); err != nil {
		return err
	}
	return writeMembers(b, now.Rows)
}

func writeMembers(b pebbledb.Batch, rows []Member) error {
	return writeJSON(b, metaMembers, "member table", rows)
}

func readMembers(db pebbledb.Reader) ([]Member, error) {
	// Unlike most tables, this one is never absent.
	text, closer, err := db.Get([]byte(metaMembers))
	if errors.Is(err, pebbledb.ErrNotFound) {
		return nil, fmt.Errorf("%w: the member table is missing", ErrDamaged)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the member table: %w", err)
	}
	defer closer.Close()
	var rows []Member
	if err := json.Unmarshal(text, &rows); err != nil {
		return nil, fmt.Errorf("%w: member table: %w", ErrDamaged, err)
	}
	return rows, nil
}

func (t *memberTable) read(db pebbledb.Reader) error {
	// The Raft configuration is stored only once, as part of the position.
	pos, err := readPosition(db)
	if err != nil {
		return err
	}
	stored := &MemberTable{ConfigIndex: pos.ConfigIndex, Config: pos.Config}
	stored.Rows, err = readMembers(db)
	if err != nil {
		return err
	}
	stored.Witness, err = readWitness(db)
	if err != nil {
		return err
	}
	lineage, _, err := readRecord(db, metaLineage, "lineage ID")
	if err != nil {
		return err
	}
	stored.Lineage = string(lineage)
	stored.removed, err = readRemoved(db)
	if err != nil {
		return err
	}
	t.value = stored
	return nil
}

// readRemoved returns the IDs of the removed members. They ascend, because the keys are big-endian.
func readRemoved(db pebbledb.Reader) (ids []group.MemberID, err error) {
	it, err := db.NewIter(withPrefix(metaRemoved))
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		id := it.Key()[len(metaRemoved):]
		if len(id) != idBytes {
			invalid := fmt.Errorf("%w: invalid key %q for a removed member", ErrDamaged, it.Key())
			return nil, errors.Join(invalid, it.Close())
		}
		ids = append(ids, group.MemberID(binary.BigEndian.Uint64(id)))
	}
	if err := it.Close(); err != nil {
		return nil, fmt.Errorf("failed to read the removed members: %w", err)
	}
	return ids, nil
}

// setAttributes records the name, client URLs and disk ID that a member has published.
func (t *memberTable) setAttributes(
	r *membershippb.ClusterMemberAttrSetRequest, disk string,
) error {
	now := t.load()
	m, found := now.Lookup(group.MemberID(r.GetMember_ID()))
	switch {
	case !found:
		return ErrMemberNotFound
	case m.hasOtherDisk(disk):
		return ErrMemberWiped
	}
	m.Name = r.GetMemberAttributes().GetName()
	m.ClientURLs = r.GetMemberAttributes().GetClientUrls()
	m.Disk = cmp.Or(m.Disk, disk) // a request without a disk ID must not erase it
	if err := m.check(); err != nil {
		return err
	}
	now.Rows = withRow(now.Rows, m)
	t.set(now)
	return nil
}

// withRow returns a copy of rows in which m is inserted or replaced.
func withRow(rows []Member, m Member) []Member {
	out := slices.Clone(rows)
	i, found := searchRows(out, m.ID)
	if found {
		out[i] = m
		return out
	}
	return slices.Insert(out, i, m)
}

// Members returns the members, sorted by ID. The caller must not modify the result.
func (r *metadataReader) Members() []Member { return r.MemberTable().Rows }

// MemberTable returns the member table together with the matching Raft configuration.
func (r *metadataReader) MemberTable() MemberTable {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().members.load()
}

// configure updates the table for a configuration change: it adds and updates members, sets their
// learner status and records removed IDs. It reports whether the change resets the rolling hash.
func (t *memberTable) configure(c *group.ConfigChange, at group.Index) (resetsHash bool) {
	now := t.load()
	rows := slices.Clone(now.Rows)
	// CheckConfig has already rejected a change that cannot be decoded.
	change, _ := DecodeMemberChange(c.Change.Context)
	for _, m := range change.New {
		rows = withRow(rows, m)
	}
	for _, m := range change.Set {
		if i := indexOfMember(rows, m.ID); i >= 0 {
			rows[i].PeerURLs = m.PeerURLs
			rows[i].AutoPromote = m.AutoPromote
		}
	}
	// A change without a lineage ID or a witness keeps the current one.
	next := MemberTable{
		ConfigIndex: at, Config: c.Config, Lineage: cmp.Or(change.Lineage, now.Lineage),
		Witness: cmp.Or(change.Witness, now.Witness), removed: slices.Clone(now.removed),
	}
	for _, m := range rows {
		m.IsLearner = slices.Contains(c.Config.Learners, m.ID)
		if !m.IsLearner { // both fields describe a promotion that is still to come
			m.AutoPromote = false
			m.Replaces = 0
		}
		// A voter that is being removed keeps its row until the joint configuration has ended,
		// because it still takes part in a quorum.
		if c.Config.Contains(m.ID) {
			next.Rows = append(next.Rows, m)
		}
	}
	for _, id := range c.Removed() {
		if i, found := slices.BinarySearch(next.removed, id); !found {
			next.removed = slices.Insert(next.removed, i, id)
			t.newlyRemoved = append(t.newlyRemoved, id)
		}
	}
	if assert.Enabled() {
		next.assertSorted()
	}
	t.set(next)
	return change.ResetHash
}

// assertSorted checks the order on which Lookup relies.
func (t MemberTable) assertSorted() {
	var previous group.MemberID
	for _, m := range t.Rows {
		assert.That(previous < m.ID, "the members ascend, but %s follows %s", m.ID, previous)
		previous = m.ID
	}
}
