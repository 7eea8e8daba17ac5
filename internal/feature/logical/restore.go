package logical

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// A recovery brings a logical cluster back on one stopped machine, as its only member and with its
// ID. The entry that it writes there has a higher version than any other, and the lineage ID of
// the new history. Through the catalog, that entry makes the other machines set their copies aside
// and join.

// Entries decodes the records of a catalog, and sorts them by name. Of an entry that is also in
// more, it returns the newer version. An in-place restore that has deleted its predecessor is
// returned as active, so that no backup or recovery omits both.
func Entries(records map[uint64]string, more ...*Entry) ([]*Entry, error) {
	all := slices.Clone(more)
	for id, record := range records {
		if id <= machinesRecord {
			continue
		}
		e, err := decodeEntry([]byte(record))
		if err != nil {
			return nil, fmt.Errorf("invalid record of logical cluster %x: %w", id, err)
		}
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID),
			cmp.Compare(b.Version, a.Version))
	})
	all = slices.CompactFunc(all, func(a, b *Entry) bool { return a.ID == b.ID })
	for i, e := range all {
		if e.Replaces != 0 &&
			slices.ContainsFunc(all, func(old *Entry) bool { return old.ReplacedBy == e.ID }) {
			all[i] = e.in(active)
			all[i].Version++
		}
	}
	return all, nil
}

// Drains returns the part of a catalog that lists the drained machines. It describes machines and
// not data, so a restore takes the latest one.
func Drains(records map[uint64]string) map[uint64]string {
	drains := make(map[uint64]string)
	if d := new(drainList); d.decode([]byte(records[drainedRecord])) == nil {
		drains[drainedRecord] = encode(d.Machines) // the backup may predate level.ClusterMachines
	}
	return drains
}

// LaterDrains is a list of drained machines from outside of a snapshot.
type LaterDrains struct{ list drainList }

// FindLaterDrains returns the first list that it finds in the data directories, of which any may be
// "", and then in the records of a catalog.
func FindLaterDrains(
	fs vfs.FS, dataDirs []string, records map[uint64]string,
) (d LaterDrains, err error) {
	for _, dir := range dataDirs {
		if dir == "" {
			continue
		}
		err = filesIn(fs, dir).loadDrains(&d.list)
		if err != nil || d.Found() {
			return d, err
		}
	}
	if record := records[drainedRecord]; record != "" {
		err = d.list.decode([]byte(record))
	}
	return d, err
}

// Found reports whether there is a list. It is empty if all drains were undone.
func (d LaterDrains) Found() bool { return d.list.Machines != nil }

// Save makes the list that of a stopped machine, which later writes it to the restored catalog; see
// catalog.restoreDrains.
func (d LaterDrains) Save(fs vfs.FS, clustersDir string) error {
	f := files{fs, clustersDir}
	d.list.Version = max(d.list.Version, 1) // the list in a restored catalog has version 0
	return f.saveJSON(f.drainsPath(), d.list)
}

// StoredEntries returns the readable entries that a machine has in its data directory.
func StoredEntries(fs vfs.FS, dataDir string) (entries []*Entry, err error) {
	all, _, err := filesIn(fs, dataDir).load()
	for _, s := range all {
		entries = append(entries, s.Entry)
	}
	return entries, err
}

// IsStored reports whether a machine has a readable version of the entry in its data directory.
func (e *Entry) IsStored(fs vfs.FS, dataDir string) bool {
	f := filesIn(fs, dataDir)
	_, err := f.read(f.clusterDir(e) + ".json")
	return err == nil
}

// Active reports whether the cluster admits clients.
func (e *Entry) Active() bool { return e.Phase == active }

// Deleted reports whether the cluster is deleted, but its machines still keep its data.
func (e *Entry) Deleted() bool { return e.Phase == deleted }

// BackupName is the name of the cluster's part of a backup, below datadir.ClustersDir.
func (e *Entry) BackupName() string { return e.dirName() }

// Archive returns the cluster's part of the root's archive.
func (e *Entry) Archive(root archive.Store) archive.Store {
	return archive.Below(archive.Below(root, datadir.ClustersDir), e.dirName())
}

// MemberDir returns the data directory of the cluster's member on a machine, or "" if it has none.
func (e *Entry) MemberDir(fs vfs.FS, dataDir string) (string, error) {
	return filesIn(fs, dataDir).memberDir(e)
}

// FormerCopies returns the copies of the cluster on a machine that have been replaced.
func (e *Entry) FormerCopies(fs vfs.FS, dataDir string) ([]datadir.OldCopy, error) {
	return datadir.ListFormerCopies(fs, filesIn(fs, dataDir).clusterDir(e))
}

// Record returns the entry as a record of the catalog.
func (e *Entry) Record() string { return encode(e) }

// Reserved returns an entry for a cluster that a restore leaves out. It only keeps the cluster's
// clients away from the root, and yields to any copy that a machine has.
func (e *Entry) Reserved() *Entry {
	next := e.in(purged)
	next.Version = 0
	return next
}

// Reserve saves the Reserved entry on a stopped machine, which later adds it to the catalog.
func (e *Entry) Reserve(fs vfs.FS, clustersDir string) error {
	f := files{fs, clustersDir}
	if exists, err := disk.Exists(fs, f.clusterDir(e)+".json"); exists || err != nil {
		return err
	}
	return f.save(stored{Entry: e.Reserved()})
}

// Seed returns the one of the given machines that restores the cluster.
func (e *Entry) Seed(machines []string) string {
	for _, name := range e.Machines {
		if slices.Contains(machines, name) {
			return name
		}
	}
	return slices.Sorted(slices.Values(machines))[e.ID%uint64(len(machines))]
}

// Recreate runs a job that makes a stopped machine the only member of the cluster. root is the
// configuration of the machine, and by its member of the root. An earlier copy of the cluster is
// set aside.
func (e *Entry) Recreate(
	ctx context.Context, j *restore.Job, root member.Config, by group.MemberID, clustersDir string,
) error {
	opts := root.RestoreOptions()
	f := files{opts.FS, clustersDir}
	numbers, err := f.numbers(e)
	if err != nil {
		return err
	}
	urls := slices.Sorted(slices.Values(root.InitialCluster[root.Name]))
	self := store.Member{ID: membership.ID(urls, rand.Text()), Name: root.Name, PeerURLs: urls}
	opts.MemTableBytes = memTableBytes
	err = restore.Member{
		DataDir: f.dataDir(e, slices.Max(append(numbers, 0))+1), Name: root.Name, Store: opts,
		Members: []store.Member{self}, Continues: e.ID, SegmentBytes: segmentBytes,
	}.Create(ctx, j)
	if err != nil {
		return err
	}
	next := *e
	next.FirstRevision, next.Lineage = j.Plan.Stores[0].NextRevision, j.Lineage
	next.MovingFrom = nil
	if j.Plan.Rehearsal { // the other machines are the original's
		next.Machines = []string{root.Name}
	} else if !slices.Contains(e.Machines, root.Name) {
		next.MovingFrom = []string{root.Name}
	}
	// Versions that this machine has never seen may exist, but they only count changes.
	next.Version = max(e.Version+1, uint64(time.Now().UnixMilli()))
	if err := f.save(stored{Entry: &next, pending: true, recoveredBy: by}); err != nil {
		return err
	}
	for _, n := range numbers {
		if _, err := SetAside(f.fs, f.dataDir(e, n)); err != nil {
			return err
		}
	}
	return nil
}

// SetAside gives the data directory of a cluster's stopped member a name that is never opened, and
// returns it. The machine then joins the cluster again.
func SetAside(fs vfs.FS, dir string) (former string, err error) {
	suffix := rand.Text()
	if id, err := datadir.ReadIdentity(fs, dir); err == nil {
		suffix = id.Member.String()
	}
	former = fs.PathJoin(fs.PathDir(dir), datadir.FormerCopyPrefix+suffix)
	return former, datadir.MoveTree(fs, dir, former)
}
