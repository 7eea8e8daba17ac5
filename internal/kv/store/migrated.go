package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Members that are migrated from etcd start from different applied indexes. Their data converges,
// but their rolling hashes do not, because a rolling hash depends on the sequence of changes. The
// hashes are therefore not compared until a configuration change with MemberChange.ResetHash has
// reset them at the same index on all members.

// metaMigrated is a key that exists while the rolling hash must not be compared. Its value is the
// index at which the database was migrated, as a varint.
const metaMigrated = "mtakenover"

// hashResetRow records whether the database was migrated from etcd and still awaits the reset of
// its rolling hash, that is, whether the key metaMigrated exists.
type hashResetRow struct{ cell[bool] }

// write only deletes, because a batch can only end the wait. MarkMigrated creates the key.
func (r *hashResetRow) write(b pebbledb.Batch) error {
	return b.Delete([]byte(metaMigrated))
}

func (r *hashResetRow) read(db pebbledb.Reader) error {
	_, found, err := readRecord(db, metaMigrated, "etcd migration marker")
	r.value = &found
	return err
}

// resetHash resets the rolling hash and clears the migration marker.
func (a *applier) resetHash() {
	a.ResetHash(binary.BigEndian.AppendUint64(nil, a.index))
	a.hashReset.set(false)
	a.passed = a.passed[:0] // these hashes are from before the reset, and may differ among members
}

// AwaitsHashReset reports whether the database was migrated from etcd and no MemberChange.ResetHash
// has been applied since.
func (r *metadataReader) AwaitsHashReset() bool {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().hashReset.load()
}

// MigrationInfo is the data that a migration from etcd carries over in addition to keys, leases,
// users and roles.
type MigrationInfo struct {
	// Index is etcd's applied index at the time of the migration.
	Index group.Index
	// Version is the cluster version, or "" if it has not been decided.
	Version   string
	Downgrade Downgrade
	Alarms    []Alarm
	// Removed lists the IDs of removed members.
	Removed []group.MemberID
}

// MarkMigrated marks the database as migrated from etcd and stores info.
func (i *Import) MarkMigrated(info MigrationInfo) error {
	migratedAt := binary.AppendUvarint(nil, uint64(info.Index))
	if err := i.batch.Set([]byte(metaMigrated), migratedAt); err != nil {
		return err
	}
	if err := i.setClusterVersion(info.Version); err != nil {
		return err
	}
	if err := i.setAlarms(info.Alarms); err != nil {
		return err
	}
	if info.Downgrade.Enabled {
		var row downgradeRow
		row.set(info.Downgrade)
		if err := row.write(i.batch); err != nil {
			return err
		}
	}
	removedAt := binary.AppendUvarint(nil, 0) // etcd does not record the index of a removal
	for _, id := range info.Removed {
		if err := i.batch.Set(removedKey(id), removedAt); err != nil {
			return err
		}
	}
	return nil
}

// setClusterVersion stores the cluster version, unless text is empty.
func (i *Import) setClusterVersion(text string) error {
	if text == "" {
		return nil
	}
	v, err := ParseVersion(text)
	if err != nil {
		return fmt.Errorf("cluster version: %w", err)
	}
	return i.batch.Set([]byte(metaClusterVersion), []byte(v.String()))
}

// setAlarms stores the alarms, if there are any. They may be unsorted and contain duplicates.
func (i *Import) setAlarms(alarms []Alarm) error {
	if len(alarms) == 0 {
		return nil
	}
	sorted := slices.SortedFunc(slices.Values(alarms), Alarm.compare)
	var stored alarmTable
	stored.set(slices.Compact(sorted))
	return stored.write(i.batch)
}
