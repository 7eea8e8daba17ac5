package recovery

import (
	"errors"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

var errCorruptDatabase = errors.New("its database is corrupt")

func (s *Source) isCorrupt() bool { return s.condition == corruptDatabase }

var errCorruptLog = errors.New("its Raft log is corrupt or missing")

func (s *Source) needsSalvage() bool { return s.isCorrupt() || s.condition == corruptLog }

func (s *Source) setLost(problem string) {
	s.condition, s.State, s.Problem = corruptLog, Unusable, problem
}

// hasWholeLog reports whether a member's Raft log can replace its database. Entries are requests,
// so they yield the data only if all of them are applied to the initial state.
func hasWholeLog(r *inspect.Report, id datadir.Identity, founders []store.Member) bool {
	return r.Log != nil && r.Log.First == 2 && uint64(r.Log.Entries)+1 >= r.Log.Last &&
		!r.LogLost && !id.Forced && handshake.BeganBlank(id) &&
		membership.ClusterID(founders) == id.Cluster
}

// setLostDatabase describes a member that has only its Raft log.
func (s *Source) setLostDatabase(r *inspect.Report) {
	if s.salvage.Founders == nil {
		s.fail(Unusable, errors.New("its database is missing, and a salvage requires the whole "+
			"Raft log of a cluster that began empty, and its original --initial-cluster and token"))
		return
	}
	s.setLost("its database is missing")
	s.Term, s.Index, s.Revision = r.Log.LastTerm, r.Log.Last, 1
}

// setCorrupt records the error of a database.
func (s *Source) setCorrupt(cause error) {
	s.condition = corruptDatabase
	s.fail(Unusable, cause)
}

// NeedsPreview reports whether the source must be read before the plan is confirmed, to show which
// keys are lost and which access is reopened. That requires a stopped member.
func (s *Survey) NeedsPreview(source *Source) bool {
	self := s.Sources[0]
	loses := source.needsSalvage() ||
		slices.ContainsFunc(s.Sources, func(other *Source) bool { return other.isAheadOf(source) })
	return loses && (self.starts > 0 || self.condition == corruptLog)
}
