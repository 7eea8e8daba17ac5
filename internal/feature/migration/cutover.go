package migration

import (
	"errors"
	"fmt"
	"math"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// stagedLogSuffix is appended to the path of the Raft log until the cutover.
const stagedLogSuffix = ".next"

// Cutover ends the rolling migration of a running member. The cluster accepts no writes during
// Commit, so PrepareCutover does as much of the work as possible beforehand.
type Cutover struct {
	target Target
	dir    *datadir.Dir
	log    *raftlog.Log // empty, in the staging directory
}

// PrepareCutover prepares the cutover of a member, which keeps running. etcd can still start on the
// directory afterward. The caller must call Commit or Discard.
func (p Target) PrepareCutover(dir *datadir.Dir) (*Cutover, error) {
	var id datadir.Identity
	err := dir.Exclusively(func() (err error) {
		id, err = dir.Read()
		if id.Etcd.Files = datadir.EtcdMoving; err == nil {
			err = dir.Write(id)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	kept := liveFiles(p.FS, p.DataDir, id.LogDir).retained()
	if err := errors.Join(p.removeLogs(dir), kept.makeEmpty()); err != nil {
		return nil, err
	}
	opts := p.logOptions(dir, id)
	opts.Dir += stagedLogSuffix
	log, err := raftlog.Create(opts, raftlog.Snapshot{})
	if err != nil {
		return nil, errors.Join(err, p.removeLogs(dir))
	}
	return &Cutover{p, dir, log}, nil
}

// makeEmpty creates the directory for the retained database. It first sets aside the retained files
// of a removed member that used the same data directory.
func (f etcdFiles) makeEmpty() error {
	for _, dir := range []string{f.snap, f.wal} {
		names, err := listDir(f.fs, dir)
		if err == nil && len(names) > 0 {
			err = datadir.MoveTree(f.fs, dir, dir+".old")
		}
		if err != nil {
			return err
		}
	}
	return disk.MakeDir(f.fs, f.snap)
}

// removeLogs deletes the Raft log and the staged one from a directory that follows etcd.
func (p Target) removeLogs(dir *datadir.Dir) error {
	return errors.Join(p.FS.RemoveAll(dir.LogPath()), p.FS.RemoveAll(dir.LogPath()+stagedLogSuffix))
}

// Discard deletes the prepared files.
func (c *Cutover) Discard() error {
	liveFiles(c.target.FS, c.target.DataDir, c.target.LogDir).retained().removeIfEmpty()
	return errors.Join(c.log.Close(), c.target.removeLogs(c.dir))
}

// Commit creates the Raft log from the WAL's entries that the member's store s has not applied,
// closes the WAL, and locks etcd out. rules replaces the rules of the Target.
//
// The cutover takes effect when etcd's database is moved away. After a crash before that, the
// member follows etcd again. Retire updates the identity and moves the remaining files.
func (c *Cutover) Commit(s *store.Store, wal *etcddir.Writer, rules Rules) error {
	p, pos, hard := c.target, s.Position(), wal.HardState()
	p.Rules = rules
	var tail []*raftpb.Entry
	last, err := wal.LastIndex()
	if err == nil && last > uint64(pos.Index) {
		tail, err = wal.Entries(uint64(pos.Index)+1, last+1, math.MaxUint64)
	}
	if err == nil {
		err = p.convertTail(s, tail)
	}
	if err != nil {
		return errors.Join(err, c.Discard())
	}
	var steps sync.WaitGroup
	var flushErr, closeErr error
	steps.Go(func() { flushErr = s.Flush() }) // the new log starts at the applied index
	steps.Go(func() { closeErr = wal.Close() })
	base := raftlog.Snapshot{Index: pos.Index, Term: pos.Term}
	if err = fillLog(c.log, base, tail, hard); err == nil {
		err = disk.Rename(p.FS, c.dir.LogPath()+stagedLogSuffix, c.dir.LogPath())
	}
	steps.Wait()
	if err := errors.Join(err, flushErr, closeErr); err != nil {
		return err
	}
	if err := liveFiles(p.FS, p.DataDir, p.LogDir).blockDatabase(p.DataDir); err != nil {
		return fmt.Errorf("failed to move etcd's database: %w", err)
	}
	return nil
}

// blockDatabase durably replaces etcd's database with a placeholder, which is the part of the
// guard that keeps etcd from starting. The directory for the retained files must exist.
func (f etcdFiles) blockDatabase(dataDir string) error {
	lock, err := etcddir.Lock(f.fs, f.database())
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := disk.Rename(f.fs, f.database(), f.retained().database()); err != nil {
		return err
	}
	return datadir.BlockDatabase(f.fs, dataDir)
}

// hasCutOver reports whether Cutover.Commit has taken effect. l lists etcd's files.
func hasCutOver(dir *datadir.Dir, id datadir.Identity, l listing) (bool, error) {
	if id.Etcd.Files != datadir.EtcdMoving || l.database {
		return false, nil
	}
	return dir.HasLog()
}

// convertTail converts, in place, the entries that follow the state of an open store.
func (p Target) convertTail(s *store.Store, tail []*raftpb.Entry) (err error) {
	if len(tail) == 0 {
		return nil
	}
	rules := p.Rules.ForFollower(s)
	c := converter{members: Membership(s), maxLearners: p.Rules.LearnerLimit(rules.ClusterVersion)}
	if c.state, err = s.DryRun(); err != nil {
		return err
	}
	return c.convert(tail, rules)
}

// ForFollower returns the rules by which a rolling migration applies the next entries to s.
func (r Rules) ForFollower(s *store.Store) etcdapply.Options {
	opts := etcdapply.Options{Version: r.Version, MinLeaseTTL: r.MinLeaseTTL, Logins: true}
	// A new etcd cluster has version 3.0 until the leader has reached all members.
	if v, ok := s.ClusterVersion(); ok && v.Minor > 0 {
		opts.ClusterVersion = v.String()
	}
	return opts
}

// Membership returns the members of s in the form in which etcd validates changes.
func Membership(s *store.Store) *etcddir.Membership {
	table := s.MemberTable()
	var members []etcdsnap.Member
	for _, m := range table.Rows {
		members = append(members,
			etcdsnap.Member{ID: uint64(m.ID), PeerURLs: m.PeerURLs, IsLearner: m.IsManualLearner()})
	}
	return etcddir.NewMembership(members, restore.MemberNumbers(table.RemovedIDs()))
}
