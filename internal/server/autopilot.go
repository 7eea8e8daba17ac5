package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// This file runs autopilot and reports its actions. autopilotrepair.go replaces members, and
// autopilotspace.go manages the quota. Package autopilot makes the decisions.

const (
	// autopilotReport is the kind of report that returns an autopilot.Report.
	autopilotReport = "autopilot"
	// autopilotInterval is the interval of autopilot's local checks.
	autopilotInterval = 250 * time.Millisecond
)

// autopilotState is the part of autopilot's state that is not replicated.
type autopilotState struct {
	// compacting is held while this member proposes a compaction.
	compacting sync.Mutex
	// adopted is set if the data directory has adoptedFile.
	adopted atomic.Bool

	mu sync.Mutex
	// blocked holds, by member name, why this member cannot have that member replaced.
	blocked map[string]string
	// outgrown has the limits of the members that were too small for the database at this member's
	// last review as the leader.
	outgrown []string
}

// AutopilotView is the status of autopilot.
type AutopilotView struct {
	// Enabled is set if the responding member runs with --autopilot. Autopilot is Active once the
	// cluster has reached feature level 1.
	Enabled bool `json:"enabled"`
	Active  bool `json:"active"`
	// QuotaBytes is the automatic quota, or 0 if there is none.
	QuotaBytes int64 `json:"quota_bytes"`
	// Actions lists the latest actions of all members, oldest first.
	Actions []store.JournalEntry `json:"actions"`
	Blocked []BlockedRepair      `json:"blocked"`
}

// BlockedRepair is a member that needs to be replaced, and the reason why autopilot is waiting.
type BlockedRepair struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// autopilotView returns nil if autopilot is off and has never acted.
func (s *Server) autopilotView() *AutopilotView {
	state := s.store.Autopilot()
	if !s.autopilotEnabled() && len(state.Journal) == 0 {
		return nil
	}
	v := &AutopilotView{
		Enabled: s.autopilotEnabled(), Active: s.autopilotActive(), QuotaBytes: state.QuotaBytes,
		Actions: append([]store.JournalEntry{}, state.Journal...), Blocked: []BlockedRepair{},
	}
	s.pilot.mu.Lock()
	defer s.pilot.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.pilot.blocked)) {
		v.Blocked = append(v.Blocked, BlockedRepair{name, s.pilot.blocked[name]})
	}
	return v
}

// autopilotWarnings returns the problems of other members for this member's status. Followers leave
// that to their leader.
func (s *Server) autopilotWarnings(st replica.Status) (warnings []string) {
	s.pilot.mu.Lock()
	defer s.pilot.mu.Unlock()
	if st.Leader == 0 || st.Leader == s.id {
		for _, name := range slices.Sorted(maps.Keys(s.pilot.blocked)) {
			warnings = append(warnings, fmt.Sprintf("autopilot is not replacing member %s (%s)",
				name, s.pilot.blocked[name]))
		}
	}
	if st.Leader == s.id {
		for _, limit := range s.pilot.outgrown {
			warnings = append(warnings, limit+", which is too little for the database: free up or "+
				"add resources")
		}
	}
	return warnings
}

// autopilotCounts returns the number of autopilot's actions in the cluster by kind, and the number
// of repairs that are blocked.
func (s *Server) autopilotCounts() (counts map[command.ActionKind]uint64, blocked int) {
	counts = s.store.Autopilot().Counts
	s.pilot.mu.Lock()
	defer s.pilot.mu.Unlock()
	return counts, len(s.pilot.blocked)
}

// setBlocked records why the named member is not replaced, or with a nil error that nothing blocks
// it. Each new reason is logged.
func (s *Server) setBlocked(name string, why error) {
	s.pilot.mu.Lock()
	defer s.pilot.mu.Unlock()
	switch {
	case why == nil:
		delete(s.pilot.blocked, name)
	case s.pilot.blocked[name] != why.Error():
		s.pilot.blocked[name] = why.Error()
		s.cfg.Logger.Warn("autopilot is not replacing a member", "name", name, "reason", why)
	}
}

// autopilotActive reports whether this member's autopilot may act. The feature level is 0 during a
// rolling upgrade, and until a migration from etcd is complete.
func (s *Server) autopilotActive() bool {
	return s.autopilotEnabled() && s.store.FeatureLevel() >= 1
}

// autopilotEnabled reports whether this member runs with autopilot; see Config.AutopilotIfNew.
func (s *Server) autopilotEnabled() bool {
	return s.cfg.Autopilot && (!s.cfg.AutopilotIfNew || s.pilot.adopted.Load() ||
		s.store.Autopilot().HasRun())
}

// adoptedFile marks a data directory whose cluster has autopilot. The replicated state shows that
// only from feature level 1 on, and not after a recovery.
const adoptedFile = ".autopilot-on"

// adoptAutopilot reads adoptedFile, after creating it if create is set.
func (s *Server) adoptAutopilot(create bool) error {
	if !s.cfg.AutopilotIfNew || s.pilot.adopted.Load() {
		return nil
	}
	path := s.cfg.FS.PathJoin(s.cfg.DataDir, adoptedFile)
	exists, err := durable.Exists(s.cfg.FS, path)
	if err == nil && !exists && create {
		exists, err = true, durable.Replace(s.cfg.FS, path, strings.NewReader(""))
	}
	if err != nil {
		return fmt.Errorf("failed to record that the cluster has autopilot: %w", err)
	}
	s.pilot.adopted.Store(exists)
	return nil
}

// startAutopilot starts autopilot's goroutines. They are separate so that a slow peer does not
// delay a compaction.
func (s *Server) startAutopilot(tasks *supervisor.Supervisor) {
	s.ServeReport(autopilotReport, func([]byte) (any, error) { return s.ownAutopilotReport(), nil })
	if !s.cfg.Autopilot {
		return
	}
	s.pilot.mu.Lock()
	s.pilot.blocked = make(map[string]string)
	s.pilot.mu.Unlock()
	repeat := func(interval time.Duration, step func(context.Context)) {
		tasks.GoEvery(interval, func(ctx context.Context) {
			if s.autopilotActive() {
				step(ctx)
			}
		})
	}
	repeat(autopilot.PollInterval, (&repairPoller{Server: s}).step)
	repeat(autopilotInterval, (&ownFiles{Server: s}).step)
	repeat(autopilotInterval, (&spaceManager{Server: s}).step)
	repeat(autopilotInterval, (&journalLogger{Server: s}).step)
}

// isReady reports whether the channel that Ready returns is closed.
func (s *Server) isReady() bool {
	select {
	case <-s.ready:
		return true
	default:
		return false
	}
}

// journalLogger logs the actions of all members that were taken since this member started.
type journalLogger struct {
	*Server
	logged uint64 // sequence number of the last action seen
}

func (l *journalLogger) step(context.Context) {
	for _, e := range l.store.Autopilot().Journal {
		if e.Sequence > l.logged && e.Time.After(l.since) {
			l.cfg.Logger.Info("autopilot: "+e.Summary, "action", string(e.Kind), "reason", e.Reason)
		}
		l.logged = max(l.logged, e.Sequence)
	}
}

// act proposes req, which may be empty, together with a change of autopilot's state.
func (s *Server) act(ctx context.Context, req *pb.InternalRaftRequest, c command.Autopilot) error {
	command.SetExtension(req, command.Extension{Autopilot: &c})
	err := s.propose(auth.Internal(ctx), req)
	if err != nil && ctx.Err() == nil && c.Action != nil && !errors.Is(err, store.ErrCompacted) {
		s.cfg.Logger.Info("autopilot action failed; retrying", "action", string(c.Action.Kind),
			"error", err)
	}
	return err
}

// ownAutopilotReport verifies this member's files and measures its resources.
func (s *Server) ownAutopilotReport() autopilot.Report {
	r := autopilot.Report{
		Damage: s.damage(), BudgetBytes: s.memory.Limits.TotalBytes, QuotaBytes: s.Quota(),
		MachineBytes: budget.MachineMemory(os.DirFS("/")),
		AutoQuota:    s.autopilotEnabled() && s.cfg.Tuning.QuotaBytes == 0,
	}
	if usage, err := s.cfg.FS.GetDiskUsage(s.cfg.DataDir); err == nil {
		r.DiskBytes = int64(usage.AvailBytes) + s.store.PhysicalBytes()
		// The quota leaves room for one set of kept files. Unreadable files count as used space.
		kept, _ := datadir.ListKept(s.cfg.FS, s.cfg.DataDir, s.cfg.LogDir)
		largest := int64(0)
		for _, k := range kept {
			largest = max(largest, k.SizeBytes)
		}
		r.DiskBytes += largest
	}
	if r.Damage == "" && s.store.AlarmActive(pb.AlarmType_CORRUPT, s.id) {
		r.Damage = errDiverged.Error()
	}
	return r
}

// autopilotReports returns the reports of the members that respond.
func (s *Server) autopilotReports(ctx context.Context) map[group.MemberID]autopilot.Report {
	reports := make(map[group.MemberID]autopilot.Report)
	for _, r := range s.CollectReports(ctx, autopilotReport, nil) {
		var report autopilot.Report
		if r.Err == nil && json.Unmarshal(r.Data, &report) == nil {
			reports[r.ID] = report
		}
	}
	return reports
}

// damage returns what is wrong with this running member's files, or "". Open files stay usable
// after they are deleted, so the member would otherwise notice only at its next restart.
func (s *Server) damage() string {
	s.identityMu.Lock()
	id, err := datadir.Verify(s.cfg.FS, s.cfg.DataDir, s.cfg.LogDir)
	s.identityMu.Unlock()
	switch {
	case errors.Is(err, datadir.ErrDamaged):
		return err.Error()
	case err == nil && id.Disk != s.disk:
		return fmt.Sprintf("the files in %s were deleted or replaced while the member was running",
			s.cfg.DataDir)
	}
	return ""
}
