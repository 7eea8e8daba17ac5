package autopilot

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica/group"
)

// View returns nil if autopilot is off and has never acted.
func (p *Pilot) View() *monitor.AutopilotView {
	state := p.store().Autopilot()
	if !p.enabled() && len(state.Journal) == 0 {
		return nil
	}
	v := &monitor.AutopilotView{
		Enabled: p.enabled(), Active: p.Active(), QuotaBytes: state.QuotaBytes,
		Actions: append([]store.JournalEntry{}, state.Journal...),
		Blocked: []monitor.BlockedRepair{},
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(p.blocked)) {
		v.Blocked = append(v.Blocked, monitor.BlockedRepair{Name: name, Reason: p.blocked[name]})
	}
	return v
}

// Observe reports what autopilot cannot repair. Followers leave that to their leader.
func (p *Pilot) Observe(leader group.MemberID) (all []health.Observation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if leader == 0 || leader == p.id {
		for _, name := range slices.Sorted(maps.Keys(p.blocked)) {
			all = append(all, health.Observation{
				Code: health.RepairBlocked, Detail: fmt.Sprintf("%s (%s)", name, p.blocked[name]),
			})
		}
	}
	if leader == p.id {
		for _, limit := range p.outgrown {
			all = append(all, health.Observation{Code: health.Outgrown, Detail: limit})
		}
	}
	return all
}

// Counts returns the number of autopilot's actions in the cluster by kind, and the number of
// repairs that are blocked.
func (p *Pilot) Counts() (counts map[command.ActionKind]uint64, blocked int) {
	counts = p.store().Autopilot().Counts
	p.mu.Lock()
	defer p.mu.Unlock()
	return counts, len(p.blocked)
}
