package autopilot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// reportKind is the kind of report that returns a Report.
	reportKind = "autopilot"
	// checkInterval is the interval of the local checks.
	checkInterval = 250 * time.Millisecond
)

// Member is the member on which a Pilot runs. Tests replace the fields after the first.
type Member struct {
	*member.Assembly
	Store Store
	// Quota returns the quota that the member enforces.
	Quota func() int64
	// ShortOfDisk reports whether a lack of disk space limits the writes of the whole cluster.
	ShortOfDisk func() bool
	// DiskDelaysWrites reports whether writes wait for that space, or are rejected.
	DiskDelaysWrites func() bool
	// Retention returns the period of auto-compaction, or 0.
	Retention func() time.Duration
	// QuorumProgress confirms that there is a quorum, and returns the leader's view of the members.
	QuorumProgress func(ctx context.Context) ([]core.Progress, error)
	// UsesWitness reports whether the member leads with the vote of the witness.
	UsesWitness func() bool
	// Ping makes a round trip to a voter or the witness.
	Ping func(ctx context.Context, id group.MemberID) error
	// Responses returns the JSON of a report from the members that respond.
	Responses func(ctx context.Context, kind string) map[group.MemberID][]byte
	Propose   func(ctx context.Context, req *pb.InternalRaftRequest) error
}

// Store is the part of store.Store that a Pilot uses.
type Store interface {
	AlarmActive(kind pb.AlarmType, id group.MemberID) bool
	Alarms(kind pb.AlarmType) []*pb.AlarmMember
	Autopilot() store.Autopilot
	CompactRevision() int64
	FeatureLevel() uint64
	HistoryBytes() int64
	MemberTable() store.MemberTable
	PhysicalBytes() int64
	Revision() int64
	RevisionKeeping(keepBytes int64) (int64, error)
	SizeBytes() int64
}

// Scope is what autopilot manages in a logical cluster. The cluster's root replaces its members and
// sets its quota.
type Scope int

// The values of Scope.
const (
	Off              Scope = iota
	Alarms                 // clears the alarms whose cause has ended
	AlarmsAndHistory       // also compacts the history near the quota
)

// Pilot runs autopilot on one member, and holds the part of its state that is not replicated. Every
// member has one, because a member without autopilot still reports to those with it. Its methods
// are safe for concurrent use.
type Pilot struct {
	cfg       member.Config
	member    Member
	id        group.MemberID
	clusterID uint64
	// scope replaces cfg.Autopilot in a logical cluster, and is nil elsewhere. It may change.
	scope func() Scope
	// compacting is held while this member proposes a compaction.
	compacting sync.Mutex
	// adopted is set if the data directory has datadir.AutopilotFile.
	adopted atomic.Bool

	mu sync.Mutex
	// blocked holds, by member name, why this member cannot have that member replaced.
	blocked map[string]string
	// outgrown has the limits of the members that were too small for the database at this member's
	// last review as the leader.
	outgrown []string
}

// Start is the Pilot's supervisor.Component. The tasks are separate so that a slow peer does not
// delay a compaction.
func (p *Pilot) Start(tasks *supervisor.Supervisor) {
	report := func([]byte) (any, error) { return p.ownReport(), nil }
	p.member.Reports.ServeReport(reportKind, report)
	if p.scope != nil {
		space, journal := &spaceManager{Pilot: p}, &journalLogger{Pilot: p}
		tasks.GoEvery(quotaInterval, func(ctx context.Context) {
			if p.disarms() {
				space.reviewed = time.Time{} // every step includes a review
				space.step(ctx)
				journal.step(ctx)
			}
		})
	}
	if !p.cfg.Autopilot {
		return
	}
	repeat := func(interval time.Duration, step supervisor.Task) {
		tasks.GoEvery(interval, func(ctx context.Context) {
			if p.Active() {
				step(ctx)
			}
		})
	}
	repeat(bootstrap.PollInterval, (&repairPoller{Pilot: p}).step)
	repeat(checkInterval, (&ownFiles{Pilot: p}).step)
	repeat(checkInterval, (&spaceManager{Pilot: p}).step)
	repeat(checkInterval, (&journalLogger{Pilot: p}).step)
}

func (p *Pilot) store() Store { return p.member.Store }

// setBlocked records why the named member is not replaced, or with a nil error that nothing blocks
// it. Each new reason is logged.
func (p *Pilot) setBlocked(name string, why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case why == nil:
		delete(p.blocked, name)
	case p.blocked[name] != why.Error():
		p.blocked[name] = why.Error()
		p.cfg.Logger.Warn("autopilot is not replacing a member", "name", name, "reason", why)
	}
}

// Active reports whether this member's autopilot may act. The feature level is 0 during a rolling
// upgrade, and until a migration from etcd is complete.
func (p *Pilot) Active() bool {
	return p.enabled() && p.store().FeatureLevel() >= level.Autopilot
}

// disarms is like Active, but also holds if autopilot only clears alarms.
func (p *Pilot) disarms() bool {
	return p.Active() ||
		p.scope != nil && p.scope() == Alarms && p.store().FeatureLevel() >= level.Autopilot
}

// enabled reports whether this member runs with autopilot; see member.Config.AutopilotIfNew.
func (p *Pilot) enabled() bool {
	if p.scope != nil {
		return p.scope() == AlarmsAndHistory
	}
	return p.cfg.Autopilot &&
		(!p.cfg.AutopilotIfNew || p.adopted.Load() || p.store().Autopilot().HasRun())
}

// Adopt reads from the data directory whether the cluster has autopilot. If create is set, it first
// records that it has.
func (p *Pilot) Adopt(create bool) error {
	if !p.cfg.AutopilotIfNew || p.adopted.Load() {
		return nil
	}
	path := p.cfg.FS.PathJoin(p.cfg.DataDir, datadir.AutopilotFile)
	exists, err := disk.Exists(p.cfg.FS, path)
	if err == nil && !exists && create {
		exists, err = true, disk.Replace(p.cfg.FS, path, strings.NewReader(""))
	}
	if err != nil {
		return fmt.Errorf("failed to record that the cluster has autopilot: %w", err)
	}
	p.adopted.Store(exists)
	return nil
}

// hasFixedQuota reports whether the member ignores the automatic quota.
func (p *Pilot) hasFixedQuota() bool { return p.cfg.QuotaBytes != 0 || p.scope != nil }

// isReady reports whether the member serves clients.
func (p *Pilot) isReady() bool {
	return wait.IsClosed(p.member.Local.Ready())
}

// journalLogger logs the actions of all members that were taken since this member started.
type journalLogger struct {
	*Pilot
	logged uint64 // sequence number of the last action seen
}

func (l *journalLogger) step(context.Context) {
	for _, e := range l.store().Autopilot().Journal {
		if e.Sequence > l.logged && e.Time.After(l.member.Since) {
			l.cfg.Logger.Info("autopilot: "+e.Summary, "action", string(e.Kind), "reason", e.Reason)
		}
		l.logged = max(l.logged, e.Sequence)
	}
}

// act proposes req, which may be empty, together with a change of autopilot's state.
func (p *Pilot) act(ctx context.Context, req *pb.InternalRaftRequest, c command.Autopilot) error {
	command.SetExtension(req, command.Extension{Autopilot: &c})
	err := p.member.Propose(ctx, req)
	if err != nil && ctx.Err() == nil && c.Action != nil && !errors.Is(err, store.ErrCompacted) {
		p.cfg.Logger.Info("autopilot action failed; retrying", "action", string(c.Action.Kind),
			"error", err)
	}
	return err
}

// ownReport verifies this member's files and measures its resources.
func (p *Pilot) ownReport() Report {
	r := Report{
		Damage: p.damage(), BudgetBytes: p.member.Admission.Limits().TotalBytes,
		DiskIndex:  true,
		QuotaBytes: p.member.Quota(), MachineBytes: budget.MachineMemory(os.DirFS("/")),
		AutoQuota: p.enabled() && !p.hasFixedQuota(),
	}
	if usage, err := disk.Usage(p.cfg.FS, p.cfg.DataDir); err == nil {
		r.FreeBytes = int64(usage.AvailBytes)
		r.DiskBytes = r.FreeBytes + p.store().PhysicalBytes()
		if p.cfg.LogDir == "" {
			r.DiskBytes += p.member.Local.Status().LogBytes
		}
		// The quota leaves room for one set of kept files. Unreadable files count as used space.
		kept, _ := datadir.ListKept(p.cfg.FS, p.cfg.DataDir, p.cfg.LogDir)
		largest := int64(0)
		for _, k := range kept {
			largest = max(largest, k.SizeBytes)
		}
		r.DiskBytes += largest
	}
	if r.Damage == "" && p.store().AlarmActive(pb.AlarmType_CORRUPT, p.id) {
		r.Damage = errDiverged.Error()
	}
	return r
}

// reports returns the reports of the members that respond.
func (p *Pilot) reports(ctx context.Context) map[group.MemberID]Report {
	reports := make(map[group.MemberID]Report)
	for id, data := range p.member.Responses(ctx, reportKind) {
		var report Report
		if json.Unmarshal(data, &report) == nil {
			reports[id] = report
		}
	}
	return reports
}
