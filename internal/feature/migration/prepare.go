package migration

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
)

// Join describes a member that has been added to a running etcd cluster and has no data yet.
type Join struct {
	Cluster, ID uint64
}

// PrepareFollower is like Prepare, for a rolling migration. It reports whether the member is to
// follow an etcd cluster; see package migration. In that case, etcd's files remain the member's
// data, and PrepareFollower creates Kvorum's database from them unless it is up to date. join, if
// not nil, initializes a directory that has no data. A single etcd member is migrated in place,
// unless Hold is set.
func (p Target) PrepareFollower(join *Join) (following bool, err error) {
	p.follow = true
	p.AsEtcd = p.AsEtcd || join != nil
	if err := p.Prepare(); err != nil {
		return false, err
	}
	if join != nil && !datadir.Started(p.FS, p.DataDir) {
		if err := p.join(*join); err != nil {
			return false, err
		}
	}
	id, err := datadir.ReadIdentity(p.FS, p.DataDir)
	if err != nil && !errors.Is(err, datadir.ErrForeign) && HasEtcdData(p.FS, p.DataDir) {
		return false, err
	}
	// A member without etcd's files cannot follow. Opening its directory reports any error.
	return err == nil && id.Etcd.Following, nil
}

// ErrHeld is returned, wrapped, if a member can start only by cutting over, but Target.Hold is set.
var ErrHeld = errors.New("--hold-upgrade prevents the cutover from etcd")

var errHeldForce = fmt.Errorf("%w, which --force-new-cluster requires: remove one of the flags, "+
	"or run etcd with --force-new-cluster first", ErrHeld)

// shouldFollow decides whether a member starts in etcd's protocol or is migrated in place.
func (p Target) shouldFollow(from *etcddir.Directory) (bool, error) {
	switch {
	case p.Hold && !p.follow:
		return false, errHeldForce
	case p.Hold && etcdapply.PredatesFollowing(from.Version):
		return false, fmt.Errorf("%w, and Kvorum serves the data of etcd %s only after the "+
			"cutover: upgrade etcd to 3.5 first, or remove the flag", ErrHeld, from.Version)
	case !p.follow:
		return false, nil
	case p.Preflight != nil:
		if err := p.Preflight(from); err != nil {
			return false, err
		}
	}
	if p.Hold {
		return true, nil
	}
	return hasPeers(from)
}

// FollowerDiskBytes returns the free disk space that a member needs to follow etcd. It keeps
// Kvorum's database, which is up to 1.3 times as large as etcd's, temporarily a second copy of
// etcd's while it writes a checkpoint, and two segments of the WAL.
func FollowerDiskBytes(databaseBytes int64) int64 { return databaseBytes*23/10 + 128<<20 }

// hasPeers reports whether the cluster has, or may be about to get, a second member.
func hasPeers(from *etcddir.Directory) (bool, error) {
	if len(from.Members) != 1 || from.Members[0].ID != from.Log.Member {
		return true, nil
	}
	tail, err := from.Tail()
	if err != nil {
		return false, err
	}
	members := from.Membership()
	for _, e := range tail {
		c, err := etcddir.DecodeChange(e)
		if err == nil && c.ID != from.Log.Member && members.Apply(c, 0) {
			return true, nil
		}
	}
	return false, nil
}

// join initializes the directory of a new member.
func (p Target) join(join Join) (err error) {
	dir, err := datadir.Open(p.FS, p.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	id := datadir.Identity{
		Cluster: join.Cluster, Member: group.MemberID(join.ID), Name: p.Name, Joined: true,
		LogDir: p.LogDir, Etcd: datadir.Etcd{Following: true, Replayed: true},
	}
	if err := dir.PrepareLog(p.LogDir); err != nil {
		return err
	}
	if err := dir.Unguard(id); err != nil {
		return err
	}
	if err := dir.Write(id); err != nil { // not Complete, so a restart creates etcd's files
		return err
	}
	return p.resumeFollower(dir, id, false)
}

// followInto starts the rolling migration of an etcd member. version is as for migrateInto.
func (p Target) followInto(dir *datadir.Dir, from *etcddir.Directory, version string) error {
	id := datadir.Identity{
		Cluster: from.Log.Cluster, Member: group.MemberID(from.Log.Member), Name: p.Name,
		Joined: true, Complete: true, LogDir: p.LogDir,
		Etcd: datadir.Etcd{Following: true, Replayed: true, Version: version},
	}
	return p.derive(dir, id, from)
}

// reconcileFollower implements reconcile for a member that has not completed the cutover.
func (p Target) reconcileFollower(
	dir *datadir.Dir, id datadir.Identity, l listing,
) (migrate bool, err error) {
	done, err := hasCutOver(dir, id, l)
	if err != nil {
		return false, err
	}
	// The files of a removed member must not be mistaken for data once the directory is reused.
	if done || id.Removed {
		id.Etcd.Following, id.Etcd.Files = false, datadir.EtcdMoving
		if err := dir.Write(id); err != nil {
			return false, err
		}
		return false, Retire(p.FS, dir, p.Logger)
	}
	if id.Complete && !l.database {
		return false, fmt.Errorf("data directory %s: %w: %s is missing: restore etcd's files, or "+
			"remove this member from the cluster and add it back with an empty data directory",
			p.DataDir, datadir.ErrDamaged, datadir.DatabasePath(p.FS, p.DataDir))
	}
	if id.Etcd.Files != datadir.EtcdInPlace { // a cutover was prepared or interrupted
		if err := p.removeLogs(dir); err != nil {
			return false, err
		}
		id.Etcd.Files = datadir.EtcdInPlace
		if err := dir.Write(id); err != nil {
			return false, err
		}
	}
	if !p.follow && p.Hold {
		return false, fmt.Errorf("data directory %s: %w", p.DataDir, errHeldForce)
	}
	rolledBack, err := p.etcdHasRun(id)
	if err != nil {
		return false, err
	}
	if rolledBack {
		id.Etcd.Version = "" // etcd may have been upgraded
	}
	if !p.follow {
		id.Complete, id.Etcd.Following = false, false
		return true, dir.Write(id)
	}
	return false, p.resumeFollower(dir, id, rolledBack)
}

// etcdHasRun reports whether etcd's database has changed since it was recorded in id.
func (p Target) etcdHasRun(id datadir.Identity) (bool, error) {
	if id.Etcd.Database == 0 { // not recorded; a joining member may have no database yet
		return false, nil
	}
	txID, err := etcddir.LastTxID(p.FS, p.DataDir)
	return err == nil && txID != id.Etcd.Database, err
}

// resumeFollower makes Kvorum's database consistent with etcd's files. After a rollback, it repeats
// the checks of the first start.
func (p Target) resumeFollower(dir *datadir.Dir, id datadir.Identity, rolledBack bool) (err error) {
	if !id.Complete {
		err := etcddir.Create(p.FS, p.DataDir, p.LogDir, id.Cluster, uint64(id.Member))
		if err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	wal, err := etcddir.OpenWriter(p.WriterOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, wal.Close()) }()
	if id.Complete && id.LogDir == p.LogDir && p.isDerived(dir, id, wal) {
		return nil
	}
	from, err := wal.Directory()
	if err != nil {
		return err
	}
	defer from.Close()
	if err := from.CheckV3Contents(); err != nil { // v2 data only delays the cutover
		return fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	if rolledBack {
		if _, err := p.shouldFollow(from); err != nil {
			return fmt.Errorf("data directory %s: %w", p.DataDir, err)
		}
	}
	if id.Etcd.Database != 0 {
		p.Logger.Info("etcd's files have changed since Kvorum last ran; rebuilding the database")
	}
	// etcd's files may have been replaced by those of another member.
	id.Cluster, id.Member = from.Log.Cluster, group.MemberID(from.Log.Member)
	id.Complete, id.LogDir, id.Etcd.Database = true, p.LogDir, 0
	return p.derive(dir, id, from)
}

// WriterOptions returns the options for writing to etcd's files.
func (p Target) WriterOptions() etcddir.WriterOptions {
	return etcddir.WriterOptions{
		FS: p.FS, Path: p.DataDir, WAL: p.LogDir, SegmentBytes: p.SegmentBytes,
	}
}

// isDerived reports whether Kvorum's database can continue with the entries in the WAL. That
// requires that etcd has not run, because it may have discarded committed entries
// (--force-new-cluster) or applied some that Kvorum does not support.
func (p Target) isDerived(dir *datadir.Dir, id datadir.Identity, wal *etcddir.Writer) bool {
	cluster, member := wal.Identity()
	txID, err := etcddir.LastTxID(p.FS, p.DataDir)
	if err != nil || id.Etcd.Database == 0 || txID != id.Etcd.Database || cluster != id.Cluster ||
		member != uint64(id.Member) {
		return false
	}
	pos, err := store.ReadPosition(p.storeOptions(dir))
	if err != nil {
		p.Logger.Warn("failed to read the database; rebuilding it from etcd's files", "error", err)
		return false
	}
	term, err := wal.Term(uint64(pos.Index))
	return err == nil && term == uint64(pos.Term)
}

// derive creates Kvorum's database from etcd's. id.Etcd.Database must be 0.
func (p Target) derive(dir *datadir.Dir, id datadir.Identity, from *etcddir.Directory) error {
	if err := dir.Write(id); err != nil {
		return err
	}
	dir.SetLogDir(id.LogDir)
	if err := dir.Reset(); err != nil {
		return err
	}
	if err := p.checkDiskSpace(dir.Path(), from.Database.SizeBytes()); err != nil {
		return fmt.Errorf("failed to migrate etcd's data: %w: free up disk space and retry", err)
	}
	began := time.Now()
	t := &migrator{from: from, following: true}
	t.opts = Options{Store: p.storeOptions(dir), Progress: p.progress()}
	if err := t.createDatabase(); err != nil {
		return fmt.Errorf("failed to migrate etcd's database in %s: %w", p.DataDir, err)
	}
	id.Etcd.Database = from.Database.TxID()
	if err := dir.Write(id); err != nil {
		return err
	}
	t.result.Index, t.result.Last, t.result.Members = from.Index, from.Log.Last, len(from.Members)
	if from.Index > 0 { // a joining member has no data yet
		p.logResult(id, &t.result, from, began)
	}
	return nil
}

// Reload replaces the database of an open store with the database in etcd's files, which must
// have passed CheckV3Contents.
func (p Target) Reload(s *store.Store, from *etcddir.Directory) error {
	t := &migrator{from: from, following: true, live: s, opts: Options{Progress: p.progress()}}
	return t.createDatabase()
}
