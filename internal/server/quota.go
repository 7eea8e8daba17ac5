package server

import (
	"cmp"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// DefaultQuotaBytes is the default of Tuning.QuotaBytes.
const DefaultQuotaBytes = 2 << 30

// spaceManager keeps the database within its quota, so that writes need not be rejected. Its
// methods are safe for concurrent use. *autopilot.Pilot implements it.
type spaceManager interface {
	// Active reports whether the history is compacted as the database nears its quota.
	Active() bool
	// AutomaticQuota returns the quota that replaces DefaultQuotaBytes, or 0.
	AutomaticQuota() int64
	// MakeRoom returns nil if a write that exceeded the quota should be proposed again.
	MakeRoom(ctx context.Context, req proto.Message) error
	// WouldDisarm reports whether a NOSPACE alarm would be cleared again at once.
	WouldDisarm() bool
	// PruneUrgently implements store.Options.PruneUrgently.
	PruneUrgently() bool
}

// manualSpace is the spaceManager that leaves everything to the operator.
type manualSpace struct{}

func (manualSpace) Active() bool                                  { return false }
func (manualSpace) AutomaticQuota() int64                         { return 0 }
func (manualSpace) MakeRoom(context.Context, proto.Message) error { return store.ErrNoSpace }
func (manualSpace) WouldDisarm() bool                             { return false }
func (manualSpace) PruneUrgently() bool                           { return false }

// Space holds the fields of Tuning that limit the size of the database.
type Space struct {
	QuotaBytes          int64
	CompactionPeriod    time.Duration
	CompactionRevisions int64
}

// Space returns those fields.
func (t *Tuning) Space() Space {
	return Space{t.QuotaBytes, t.CompactionPeriod, t.CompactionRevisions}
}

// spaceLimits returns the Space that currently applies.
func (s *Server) spaceLimits() Space {
	if l := s.cfg.Logical; l != nil {
		return l.Space()
	}
	return s.cfg.Tuning.Space()
}

// Quota returns the limit on the logical database size as Status reports it. It is negative if the
// quota is disabled.
func (s *Server) Quota() int64 {
	if q := s.spaceLimits().QuotaBytes; q != 0 {
		return q
	}
	return cmp.Or(s.space.AutomaticQuota(), DefaultQuotaBytes)
}

// overQuota reports whether a request could take the store over the quota. It is checked before
// proposing, never in Apply, because the quota is a per-member setting. Concurrent requests are not
// added up, so the quota can be exceeded by the requests in flight.
func (s *Server) overQuota(req proto.Message) bool {
	quota := s.Quota()
	if quota < 0 {
		return false
	}
	cost := command.Cost(req)
	return cost != 0 && s.store.SizeBytes()+cost >= quota
}

// raiseNoSpace raises the NOSPACE alarm for this member. All members then reject requests that need
// space until the alarm is disarmed. It does nothing if the alarm is active or being raised, or if
// only one request was too large and the alarm would be disarmed at once.
func (s *Server) raiseNoSpace(ctx context.Context) {
	// A learner in an etcd cluster is on trial, so its own limits must affect only its own clients.
	if s.migrator.Following() && s.IsLearner() {
		return
	}
	if s.store.AlarmActive(pb.AlarmType_NOSPACE, s.id) || s.space.WouldDisarm() ||
		!s.noSpaceMu.TryLock() {
		return
	}
	defer s.noSpaceMu.Unlock()
	setting := "--quota-backend-bytes"
	if s.cfg.Logical != nil {
		setting = "the quota with \"kvorum cluster update\""
	}
	s.cfg.Logger.Warn("database quota exceeded; writes are rejected until the NOSPACE alarm is "+
		"disarmed. Delete keys or raise "+setting+", compact the history, then disarm the alarm",
		"size-bytes", s.store.SizeBytes(), "quota-bytes", s.Quota())
	if err := s.raise(ctx, pb.AlarmType_NOSPACE, uint64(s.id)); err != nil {
		s.cfg.Logger.Warn("failed to raise the NOSPACE alarm", "error", err)
	}
}
