package index

import (
	"context"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// DeleteOthers deletes the index records that d does not use: those of an older release, of a
// discarded index, and of work that a restart has interrupted.
func (d Disk) DeleteOthers(db pebbledb.DB) error {
	if d.Horizon == 0 {
		// No record is in use. Listing the runs would fail on a malformed key, which may be the
		// reason why the index was discarded.
		from, to := record.DiskIndexRecords()
		return DeleteUnused(db, pebbledb.Bounds{Lower: from, Upper: to})
	}
	oldIndex := pebbledb.Bounds{
		Lower: []byte{record.OldIndexPrefix}, Upper: []byte{record.DiskIndexPrefix},
	}
	unused := []pebbledb.Bounds{oldIndex, d.QueueTail()}
	ids, err := keyrun.List(db.Reader)
	if err != nil {
		return WrapError(err)
	}
	for _, id := range ids {
		if !slices.ContainsFunc(d.Runs, func(r *keyrun.Run) bool { return r.ID == id }) {
			unused = append(unused, keyrun.Bounds(id))
		}
	}
	return DeleteUnused(db, unused...)
}

// QueueTail returns the keys of the queue items that an unfinished layer has written.
func (d Disk) QueueTail() pebbledb.Bounds {
	return pebbledb.Bounds{Lower: AppendQueueKey(nil, d.Total+1), Upper: queueBounds().Upper}
}

// DeleteUnused deletes ranges of index records in one batch. If the disk is nearly full, it also
// frees their space, which Pebble would do only after its next flush.
func DeleteUnused(db pebbledb.DB, unused ...pebbledb.Bounds) error {
	b := db.NewBatch()
	defer b.Close()
	var deleted []pebbledb.Bounds
	for _, keys := range unused {
		// A range deletion slows down reads until it is compacted, even if it deletes nothing.
		found, err := HasKeys(db.Reader, keys)
		if err != nil {
			return WrapError(err)
		}
		if !found {
			continue
		}
		deleted = append(deleted, keys)
		if err := b.DeleteRange(keys.Lower, keys.Upper); err != nil {
			return err
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	if err := b.Commit(); err != nil {
		return err
	}
	// The IDs of runs and the offsets of the queue are used again after Open.
	if err := db.FlushDeletions(); err != nil {
		return err
	}
	if db.FitsEasily(disk.MaxReserveBytes) {
		return nil
	}
	return reclaim(db, deleted)
}

// reclaim frees the space of deleted ranges, unless the compaction itself lacks disk space.
func reclaim(db pebbledb.DB, deleted []pebbledb.Bounds) error {
	for _, keys := range deleted {
		err := db.Compact(context.Background(), keys.Lower, keys.Upper)
		if disk.IsInsufficient(err) {
			return nil // the deletions stay in effect
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// HasKeys reports whether the database has any key within the bounds.
func HasKeys(from pebbledb.Reader, keys pebbledb.Bounds) (bool, error) {
	it, err := from.NewIter(keys)
	if err != nil {
		return false, err
	}
	found := it.First()
	return found, it.Close()
}
