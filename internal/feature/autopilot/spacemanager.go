package autopilot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// quotaInterval is the interval at which the leader reviews the quota and the alarms. NOSPACE
	// is cleared after two consecutive reviews have found space.
	quotaInterval = 2 * time.Second
)

// spaceManager keeps the database within its quota. It belongs to one goroutine.
type spaceManager struct {
	*Pilot
	reviewed time.Time
	// hadSpace is set if the last review found both a NOSPACE alarm and enough space.
	hadSpace bool
	// tooSmall lists the members that could not hold the quota at the last review.
	tooSmall []group.MemberID
	// watched is a revision that watchers have had time to read, and old one that is no longer
	// kept for an undo.
	watched, old space.SettledRevision
}

func (m *spaceManager) step(ctx context.Context) {
	if !m.isReady() {
		return
	}
	isLeader := m.member.Local.Leadership().Role == replica.Leader
	if !isLeader {
		m.hadSpace = false
		m.setOutgrown(nil)
	} else if m.scope != nil && len(m.store().Alarms(pb.AlarmType_NONE)) == 0 {
		m.hadSpace = false // a review would have no effect
	} else if time.Since(m.reviewed) >= quotaInterval {
		m.reviewed = time.Now()
		reports := m.reports(ctx)
		m.adjustQuota(ctx, reports)
		m.disarm(ctx, reports)
	}
	m.compact(ctx, isLeader)
}

// compact compacts the history as the database nears its quota or the disk fills. While writes
// still fit, it spares the revisions that an undo may need.
func (m *spaceManager) compact(ctx context.Context, isLeader bool) {
	m.compacting.Lock()
	defer m.compacting.Unlock()
	// Followers also track the ages, so that a new leader does not have to start over.
	current := m.store().Revision()
	watched, _ := m.watched.Advance(current, space.WatchGrace)
	maxRevision, _ := m.old.Advance(current, max(m.member.Retention(), space.UndoWindow))
	switch {
	case m.member.DiskDelaysWrites():
		// The leader cannot detect the writes that wait on a follower, so any member compacts.
		maxRevision = watched
	case !isLeader:
		return
	}
	usage := m.usage(0)
	if m.member.ShortOfDisk() {
		usage = usage.onShortDisk()
	}
	keepBytes, due := usage.Compaction()
	if !due || maxRevision <= m.store().CompactRevision() {
		return
	}
	// After an error, which act or the store has logged, the next step retries.
	if revision, err := m.store().RevisionKeeping(keepBytes); err == nil {
		_ = m.compactBefore(ctx, min(revision, maxRevision), usage)
	}
}

// usage returns the size of the database after a write that costs costBytes. History that autopilot
// must not discard counts as current keys.
func (p *Pilot) usage(costBytes int64) Usage {
	u := Usage{QuotaBytes: p.member.Quota(), SizeBytes: p.store().SizeBytes() + costBytes}
	if p.enabled() {
		u.HistoryBytes = p.store().HistoryBytes()
	}
	return u
}

// AutomaticQuota returns the quota that the leader has set, or 0 if there is none or this member
// runs without autopilot.
func (p *Pilot) AutomaticQuota() int64 {
	if !p.enabled() || p.hasFixedQuota() {
		return 0
	}
	return p.store().Autopilot().QuotaBytes
}

// WouldDisarm reports whether a NOSPACE alarm would be cleared again at once.
func (p *Pilot) WouldDisarm() bool { return p.disarms() && p.usage(0).HasSpace() }

// MakeRoom handles a write that exceeds the quota. It compacts the oldest history until the write
// fits, and then returns nil.
func (p *Pilot) MakeRoom(ctx context.Context, req proto.Message) error {
	if !p.Active() {
		return store.ErrNoSpace
	}
	p.compacting.Lock()
	defer p.compacting.Unlock()
	for {
		compacted := p.store().CompactRevision()
		usage := p.usage(command.Cost(req))
		if usage.QuotaBytes < 0 || usage.SizeBytes < usage.QuotaBytes {
			return nil
		}
		if err := p.compactToFit(ctx, usage); err != nil {
			// The outcome of the compaction may be unknown, but not that of the write.
			return fmt.Errorf("%w: failed to compact the history: %s", replica.ErrNotSent,
				err.Error())
		}
		if p.store().CompactRevision() == compacted { // not even by another member
			return store.ErrNoSpace
		}
	}
}

// compactToFit compacts the oldest history if that brings usage below its quota.
func (p *Pilot) compactToFit(ctx context.Context, usage Usage) error {
	neededBytes, wantedBytes, ok := usage.shortfall()
	if !ok {
		return nil
	}
	revision, err := space.RevisionFreeing(p.store(), neededBytes, wantedBytes)
	if err != nil {
		return err
	}
	return p.compactBefore(ctx, revision, usage)
}

// compactBefore does nothing if the revision is 0, or has been compacted.
func (p *Pilot) compactBefore(ctx context.Context, revision int64, reason Usage) error {
	if revision <= max(p.store().CompactRevision(), 0) {
		return nil
	}
	req := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}}
	action := command.NewAction(command.ActionCompact, time.Now(),
		fmt.Sprintf("compacted the history before revision %d", revision), reason.String())
	err := p.act(ctx, req, command.Autopilot{Action: action})
	if errors.Is(err, store.ErrCompacted) {
		return nil // another member was faster
	}
	return err
}

// PruneUrgently reports whether compacted revisions should be removed from the index at the expense
// of write latency. It may be called while the store opens, when there is no memory pressure yet.
func (p *Pilot) PruneUrgently() bool {
	return p.member.Admission.Pressure() >= admission.Shrinking && p.enabled()
}

// adjustQuota makes the automatic quota follow the resources of a quorum.
func (m *spaceManager) adjustQuota(
	ctx context.Context, reports map[group.MemberID]Report,
) {
	table, current := m.store().MemberTable(), m.store().Autopilot().QuotaBytes
	limits, follows := make(map[group.MemberID]Quota), false
	allowed := make(map[group.MemberID]Quota)
	usage := Usage{
		QuotaBytes: cmp.Or(current, space.DefaultQuotaBytes), SizeBytes: m.store().SizeBytes(),
		HistoryBytes: m.store().HistoryBytes(),
	}
	for _, row := range table.Rows {
		if r, ok := reports[row.ID]; ok {
			limits[row.ID] = QuotaFor(row.Name, r)
			allowed[row.ID] = limits[row.ID].allowing(usage, r.FreeBytes)
			follows = follows || r.AutoQuota
		}
	}
	if !follows {
		m.setOutgrown(nil)
		return
	}
	quota, changed := NextQuota(table.Config, allowed, current)
	planned, _ := NextQuota(table.Config, limits, current)
	var small []group.MemberID
	var outgrown []string
	for id, limit := range limits {
		if !limit.Below(planned.Bytes) {
			continue
		}
		if limit.Bytes < usage.SizeBytes {
			outgrown = append(outgrown, limit.Reason)
		}
		if small = append(small, id); !slices.Contains(m.tooSmall, id) {
			m.cfg.Logger.Warn("autopilot: a member is too small for the quota, and may stop as "+
				"the database grows; free up or add resources", "reason", limit.Reason,
				"quota-bytes", quota.Bytes)
		}
	}
	slices.Sort(outgrown)
	m.setOutgrown(outgrown)
	if m.tooSmall = small; changed {
		_ = m.act(ctx, &pb.InternalRaftRequest{}, command.Autopilot{ // the next review retries
			QuotaBytes: quota.Bytes,
			Action: command.NewAction(command.ActionQuota, time.Now(),
				"set the quota to "+terminal.Size(quota.Bytes), quota.Reason),
		})
	}
}

func (m *spaceManager) setOutgrown(limits []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outgrown = limits
}

// disarm clears the NOSPACE alarms once every member has space, and the CORRUPT alarms of members
// that have left the cluster.
func (m *spaceManager) disarm(ctx context.Context, reports map[group.MemberID]Report) {
	usage := m.usage(0)
	for _, r := range reports {
		if r.QuotaBytes > 0 && (usage.QuotaBytes < 0 || r.QuotaBytes < usage.QuotaBytes) {
			usage.QuotaBytes = r.QuotaBytes
		}
	}
	full := len(m.store().Alarms(pb.AlarmType_NOSPACE)) > 0
	if full && usage.keysFit() { // otherwise the alarm would stay, and the history be lost too
		// A member without autopilot raises the alarm just below the quota, and would do so again.
		target := usage
		target.QuotaBytes = usage.QuotaBytes / 100 * clearedPercent
		_ = m.compactToFit(ctx, target) // the next review retries
	}
	settled := m.hadSpace && usage.HasSpace()
	m.hadSpace = full && usage.HasSpace()
	for _, a := range m.store().Alarms(pb.AlarmType_NONE) {
		id, reason := group.MemberID(a.MemberID), ""
		switch {
		case a.Alarm == pb.AlarmType_NOSPACE && settled:
			reason = usage.String()
		case a.Alarm == pb.AlarmType_CORRUPT && m.store().MemberTable().Removed(id):
			reason = "the member is no longer in the cluster"
		default:
			continue
		}
		_ = m.act(ctx, &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{ // the next review retries
			Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
		}}, command.Autopilot{Action: command.NewAction(command.ActionDisarm, time.Now(),
			fmt.Sprintf("cleared the %s alarm of member %s", a.Alarm, id), reason)})
	}
}
