package migration

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/replica/group"
)

// Status returns the progress of the migration from etcd. ok is false if this member never
// belonged to an etcd cluster. It performs no authorization.
func (m *Migrator) Status() (status memberspb.Migration, ok bool) {
	status.Phase = m.Phase()
	if status.Phase == memberspb.PhaseFollowing {
		status.Held, status.Blockers = m.cfg.HoldUpgrade, m.etcd.core.Blockers()
		for _, row := range m.local.Members() {
			status.Members = append(status.Members, m.MemberStatus(row.ID, row.Name))
		}
	}
	return status, status.Phase != ""
}

// Phase returns one of the phases in package memberspb, or "" if there was no migration.
func (m *Migrator) Phase() string {
	switch {
	case !m.migrated:
		return ""
	case m.following() && !m.etcd.core.Marker().CutOver:
		return memberspb.PhaseFollowing
	case m.following() || m.store.AwaitsHashReset():
		return memberspb.PhaseCuttingOver
	}
	return memberspb.PhaseComplete
}

// MemberStatus implements engine.Etcd.
func (m *Migrator) MemberStatus(id group.MemberID, name string) memberspb.MigrationMember {
	peer := memberspb.MigrationMember{
		ID: id.String(), Name: name, Runs: memberspb.RunsUnknown,
	}
	if id == m.local.ID() {
		peer.Runs = memberspb.RunsKvorum
	}
	for _, p := range m.etcd.core.Peers() {
		switch {
		case p.ID != id || !p.Reachable || p.Kind == Unknown:
		case p.Kind == Etcd:
			peer.Runs, peer.Version = memberspb.RunsEtcd, p.Version
		default:
			peer.Runs = memberspb.RunsKvorum
		}
	}
	return peer
}

// blockerLogInterval is the time between two warnings about a blocked cutover.
const blockerLogInterval = time.Minute

// logUntilCutover logs which members run etcd and which run Kvorum, whenever that changes. It
// returns true after the cutover, or false if ctx is done first.
func (m *Migrator) logUntilCutover(ctx context.Context) bool {
	log := m.cfg.Logger
	if m.cfg.InitialCorruptCheck {
		log.Info("the members' keys are compared after the cutover; to compare them now, run " +
			`"kvorum migrate status"`)
	}
	tick := time.Tick(m.cfg.ElectionTimeout())
	var logged map[string][]string
	var warnedAt time.Time
	for {
		select {
		case <-tick:
		case <-m.etcd.switched:
			log.Info("switched to Kvorum's peer protocol; etcd members can no longer take part",
				"phase", memberspb.PhaseCuttingOver)
			return true
		case <-ctx.Done():
			return false
		}
		now := make(map[string][]string)
		status, _ := m.Status()
		if len(status.Blockers) > 0 && time.Since(warnedAt) >= blockerLogInterval {
			warnedAt = time.Now()
			log.Warn("the cutover from etcd is blocked",
				"reason", strings.Join(status.Blockers, "; "))
		}
		for _, peer := range status.Members {
			now[peer.Runs] = append(now[peer.Runs], cmp.Or(peer.Name, peer.ID))
		}
		if len(now) > 0 && !maps.EqualFunc(now, logged, slices.Equal) {
			logged = now
			log.Info("migration from etcd in progress", "phase", status.Phase,
				"kvorum", strings.Join(now[memberspb.RunsKvorum], ","),
				"etcd", strings.Join(now[memberspb.RunsEtcd], ","),
				"unreachable", strings.Join(now[memberspb.RunsUnknown], ","))
		}
	}
}
