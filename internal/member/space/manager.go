package space

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// DefaultQuotaBytes is the default of Limits.QuotaBytes.
const DefaultQuotaBytes = 2 << 30

// Limits holds the settings that limit the size of the database.
type Limits struct {
	// QuotaBytes limits the logical size of the store. 0 means 2 GiB; a negative value disables the
	// quota.
	QuotaBytes int64
	// CompactionPeriod and CompactionRevisions set the retention of auto-compaction, by age or by
	// number of revisions. At most one may be set. If both are 0, auto-compaction is off.
	CompactionPeriod    time.Duration
	CompactionRevisions int64
}

// Store is the part of store.Store that this package uses.
type Store interface {
	AlarmActive(kind pb.AlarmType, member group.MemberID) bool
	CompactRevision() int64
	HistoryBytes() int64
	Quotas() []store.Quota
	SizeBytes() int64
}

// Policy keeps the database within its quota, so that writes need not be rejected. Its
// methods are safe for concurrent use. *autopilot.Pilot implements it.
type Policy interface {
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

// Manual is the Policy that leaves everything to the operator.
type Manual struct{}

// Active implements Policy.
func (Manual) Active() bool { return false }

// AutomaticQuota implements Policy.
func (Manual) AutomaticQuota() int64 { return 0 }

// MakeRoom implements Policy.
func (Manual) MakeRoom(context.Context, proto.Message) error { return store.ErrNoSpace }

// WouldDisarm implements Policy.
func (Manual) WouldDisarm() bool { return false }

// PruneUrgently implements Policy.
func (Manual) PruneUrgently() bool { return false }

// Manager enforces the quota. Its methods are safe for concurrent use.
type Manager struct {
	Policy
	Local *local.Member
	Store Store
	// Limits may change. A change must be followed by a signal on Changed.
	Limits  func() Limits
	Changed <-chan struct{}
	// QuotaSetting, if set, replaces the flag's name in the advice to raise the quota.
	QuotaSetting string
	Propose      func(context.Context, *pb.InternalRaftRequest) error

	noSpaceMu sync.Mutex // held while the NOSPACE alarm is being raised
	// quotaWarned is the Unix time of the last warning that a prefix quota rejects writes.
	quotaWarned atomic.Int64
}

// Quota returns the limit on the logical database size as Status reports it. It is negative if the
// quota is disabled.
func (m *Manager) Quota() int64 {
	if q := m.Limits().QuotaBytes; q != 0 {
		return q
	}
	return cmp.Or(m.AutomaticQuota(), DefaultQuotaBytes)
}

// OverQuota reports whether a request could take the store over the quota. It is checked before
// proposing, never in Apply, because the quota is a per-member setting. Concurrent requests are not
// added up, so the quota can be exceeded by the requests in flight.
func (m *Manager) OverQuota(req proto.Message) bool {
	quota := m.Quota()
	if quota < 0 {
		return false
	}
	cost := command.Cost(req)
	return cost != 0 && m.Store.SizeBytes()+cost >= quota
}

// SpareBytes returns how much the database may grow before the Policy is about to compact its
// newest history. All older history goes first, so only the current keys count. The result is
// math.MaxInt64 if growth causes no compaction.
func (m *Manager) SpareBytes(isShortOfDisk bool) int64 {
	quota := m.Quota()
	switch {
	case !m.Active():
		return math.MaxInt64
	case isShortOfDisk:
		return 0
	case quota < 0:
		return math.MaxInt64
	}
	// Other clients fill the last tenth before an operator can react.
	return quota - quota/10 - m.requiredBytes()
}

// requiredBytes returns the size of the database without the history that the Policy can discard.
func (m *Manager) requiredBytes() int64 {
	if m.Active() {
		return m.Store.SizeBytes() - m.Store.HistoryBytes()
	}
	return m.Store.SizeBytes()
}

// RaiseNoSpace raises the NOSPACE alarm for this member. All members then reject requests that need
// space until the alarm is disarmed. It does nothing if the alarm is active or being raised, or if
// only one request was too large and the alarm would be disarmed at once.
func (m *Manager) RaiseNoSpace(ctx context.Context) {
	// A learner in an etcd cluster is on trial, so its own limits must affect only its own clients.
	if m.Local.Etcd() != nil && m.Local.IsLearner() {
		return
	}
	if m.Store.AlarmActive(pb.AlarmType_NOSPACE, m.Local.ID()) || m.WouldDisarm() ||
		!m.noSpaceMu.TryLock() {
		return
	}
	defer m.noSpaceMu.Unlock()
	setting := cmp.Or(m.QuotaSetting, "--quota-backend-bytes")
	m.Local.Logger.Warn("database quota exceeded; writes are rejected until the NOSPACE alarm is "+
		"disarmed. Raise "+setting+", "+health.OrCompact+", then disarm the alarm",
		"size-bytes", m.Store.SizeBytes(), "quota-bytes", m.Quota())
	err := m.Propose(ctx, &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE,
		MemberID: uint64(m.Local.ID()),
	}})
	if err != nil {
		m.Local.Logger.Warn("failed to raise the NOSPACE alarm", "error", err)
	}
}

// WarnOfFullQuotas logs the quotas that are rejecting writes, at most once a minute. The client
// gets the same error as for the NOSPACE alarm, which has another remedy.
func (m *Manager) WarnOfFullQuotas() {
	now, last := time.Now().Unix(), m.quotaWarned.Load()
	if now/60 == last/60 || !m.quotaWarned.CompareAndSwap(last, now) {
		return
	}
	var prefixes []string
	for _, q := range m.Store.Quotas() {
		if q.Rejecting() {
			prefixes = append(prefixes, q.Prefix)
		}
	}
	m.Local.Logger.Warn("a prefix quota rejected a write with \"database space exceeded\"",
		"prefixes", prefixes, "advice", "run kvorum quota list")
}

// Observe reports the alarms and the quotas.
func (m *Manager) Observe() (all []health.Observation) {
	compact := ""
	if revision := m.Local.Revision(); revision > m.Store.CompactRevision() {
		// The snapshot keeps the history, which may be the only copy of deleted keys.
		compact = fmt.Sprintf("kvorum snapshot save history-%d.db --root-only && "+
			"kvorum compact %[1]d", revision)
	}
	for _, a := range m.Local.ActiveAlarms() {
		o := health.Alarm(a.MemberID, a.Alarm.String())
		if o.Code == health.NoSpace && compact != "" {
			o.Command = compact + " && kvorum alarm disarm"
		}
		all = append(all, o)
	}
	size, quota := m.Store.SizeBytes(), m.Quota()
	if all == nil && health.IsNearlyFull(m.requiredBytes(), quota) {
		all = append(all, health.Observation{
			Code: health.QuotaLow, Command: compact,
			Detail: terminal.Size(size) + " of its quota of " + terminal.Size(quota),
		})
	}
	full := 0
	for _, q := range m.Store.Quotas() {
		if q.Rejecting() || q.MaxKeys > 0 && q.Keys >= q.MaxKeys ||
			q.MaxBytes > 0 && q.Bytes >= q.MaxBytes {
			full++
		}
	}
	if full > 0 { // the prefixes are keys, which not every caller may see
		all = append(all, health.Observation{
			Code: health.PrefixQuota, Detail: textutil.Pluralize(full, "full prefix quota"),
		})
	}
	return all
}
