package server

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
)

// DefaultQuotaBytes is the default of Tuning.QuotaBytes.
const DefaultQuotaBytes = 2 << 30

// Quota returns the limit on the logical database size as Status reports it. It is negative if the
// quota is disabled.
func (s *Server) Quota() int64 {
	if q := s.cfg.Tuning.QuotaBytes; q != 0 {
		return q
	}
	if s.autopilotEnabled() {
		return cmp.Or(s.store.Autopilot().QuotaBytes, DefaultQuotaBytes)
	}
	return DefaultQuotaBytes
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
// space until an operator or autopilot disarms the alarm. It does nothing if the alarm is active or
// being raised, or if only one request was too large and autopilot would disarm the alarm at once.
func (s *Server) raiseNoSpace(ctx context.Context) {
	if s.store.AlarmActive(pb.AlarmType_NOSPACE, s.id) ||
		s.autopilotActive() && s.usage(0).HasSpace() || !s.noSpaceMu.TryLock() {
		return
	}
	defer s.noSpaceMu.Unlock()
	s.cfg.Logger.Warn("database quota exceeded; writes are rejected until the NOSPACE alarm is "+
		"disarmed. Delete keys or raise --quota-backend-bytes, compact the history, then disarm "+
		"the alarm",
		"size-bytes", s.store.SizeBytes(), "quota-bytes", s.Quota())
	if err := s.raise(ctx, pb.AlarmType_NOSPACE, uint64(s.id)); err != nil {
		s.cfg.Logger.Warn("failed to raise the NOSPACE alarm", "error", err)
	}
}
