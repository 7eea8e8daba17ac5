package member

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// After a restart, a member serves nothing older than it has served before (invariant R39). Package
// driver describes the replayed and the unconfirmed entries.

// awaitReplay returns once the member may serve its own state, with or without a leader. If the
// member stops first, it admits no client, and Done and Err report the reason to its owner.
func (s *Server) awaitReplay() {
	select {
	case <-s.Local.Replayed():
	case <-s.Local.Done():
		s.accessUnconfirmed.Store(true)
		return
	}
	s.expireReplayedTokens()
	changes, err := s.unconfirmedChangesAccess()
	if err != nil {
		s.cfg.Logger.Warn("failed to check the unconfirmed entries of the Raft log", "error", err)
	}
	if changes || err != nil {
		s.accessUnconfirmed.Store(true)
		s.cfg.Logger.Warn("the last entries of the Raft log may change users or permissions; " +
			"clients are served once a leader has confirmed those entries")
	}
}

// expireReplayedTokens ends the tokens that the member has applied while starting, because they may
// have expired long ago. The leader's entries arrive during the replay, so the current end of the
// Raft log would count a new token among the old ones.
func (s *Server) expireReplayedTokens() {
	s.Auth.ExpireReplayedTokens(uint64(s.Local.LogStatus().LastAtStart), s.Local.RequestTimeout())
}

// unconfirmedChangesAccess reports whether an unconfirmed entry may change users or permissions.
func (s *Server) unconfirmedChangesAccess() (changes bool, err error) {
	accounts, following := s.store.Auth(), s.Local.Etcd() != nil
	reader, unconfirmed := command.NewReader(), accounts.Unconfirmed()
	err = s.Local.VisitUnconfirmed(func(e *raftpb.Entry) {
		for _, encoded := range commandsOf(e, following) {
			c, err := reader.Read(encoded) // the store rejects an invalid command
			if err == nil && unconfirmed.MayChangeAccess(c.Request) {
				changes = true
			}
		}
	})
	// A leader may have had an entry applied, and so skipped, since the accounts were read.
	return changes || accounts != s.store.Auth(), err
}

// commandsOf returns the commands of an entry. In etcd's log, an entry is one command.
func commandsOf(e *raftpb.Entry, etcdLog bool) [][]byte {
	switch {
	case e.GetType() != raftpb.EntryNormal, len(e.GetData()) == 0:
		return nil
	case etcdLog:
		return [][]byte{e.GetData()}
	}
	batch, _ := group.DecodeBatch(e.GetData()) // an invalid batch was never applied
	return batch.Commands
}

// isAccessUnconfirmed implements access.Config.Unconfirmed.
func (s *Server) isAccessUnconfirmed() bool {
	if !s.accessUnconfirmed.Load() {
		return false
	}
	if s.Local.Status().Unconfirmed > 0 {
		return true
	}
	s.accessUnconfirmed.Store(false)
	return false
}

// observeUnconfirmed reports the unconfirmed entries. A leader decides them at once.
func (s *Server) observeUnconfirmed() []health.Observation {
	count := s.Local.Status().Unconfirmed
	if count == 0 || s.Local.HasLeader() {
		return nil
	}
	detail := textutil.Pluralize(count, "Raft log entry")
	return []health.Observation{{Code: health.Unconfirmed, Detail: detail}}
}
