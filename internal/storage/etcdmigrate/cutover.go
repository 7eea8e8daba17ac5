package etcdmigrate

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdapply"
	"github.com/kvorum/kvorum/internal/storage/etcddir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// CutOver ends the rolling migration of a running member. s is its store, tail holds the WAL
// entries that s has not applied, and hard is the WAL's hard state. The WAL must be closed, and the
// caller must not write the identity concurrently.
//
// The cutover takes effect when etcd's database is moved away. After a crash before that, the
// member follows etcd again and the new Raft log is discarded. Retire moves the remaining files.
func (p Target) CutOver(
	dir *datadir.Dir, s *store.Store, hard *raftpb.HardState, tail []*raftpb.Entry,
) error {
	id, err := dir.Read()
	if err != nil {
		return err
	}
	if err := s.Flush(); err != nil { // the new log starts at the applied index
		return err
	}
	if err := p.convertTail(s, tail); err != nil {
		return err
	}
	pos := s.Position()
	if err := dir.ResetLog(); err != nil {
		return err
	}
	base := raftlog.Snapshot{Index: pos.Index, Term: pos.Term}
	if err := writeLog(p.logOptions(dir, id), base, tail, hard); err != nil {
		return fmt.Errorf("failed to create the Raft log: %w", err)
	}
	if id.Etcd.Database, err = etcddir.LastTxID(p.FS, p.DataDir); err != nil {
		return err
	}
	live := liveFiles(p.FS, p.DataDir, id.LogDir)
	if err := live.lockOut(dir, id, listing{database: true}); err != nil {
		return fmt.Errorf("failed to move etcd's database: %w", err)
	}
	id.Etcd.Following, id.Etcd.Files = false, datadir.EtcdMoving
	return dir.Write(id)
}

// convertTail converts, in place, the entries that follow the state of an open store.
func (p Target) convertTail(s *store.Store, tail []*raftpb.Entry) (err error) {
	if len(tail) == 0 {
		return nil
	}
	for _, e := range tail {
		if e.GetType() != raftpb.EntryNormal {
			continue
		}
		if _, err := DecodeRequest(e); err != nil {
			return err
		}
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
			etcdsnap.Member{ID: uint64(m.ID), PeerURLs: m.PeerURLs, IsLearner: m.IsLearner})
	}
	return etcddir.NewMembership(members, numbers(table.RemovedIDs()))
}
