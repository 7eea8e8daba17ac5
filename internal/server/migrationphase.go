package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdfollow"
	"github.com/kvorum/kvorum/replica"
)

// Migration returns the progress of the migration from etcd. ok is false if this member never
// belonged to an etcd cluster. It performs no authorization.
func (s *Server) Migration() (m memberspb.Migration, ok bool) {
	m.Phase = s.migrationPhase()
	if m.Phase == memberspb.PhaseFollowing {
		m.Held, m.Blockers = s.cfg.HoldUpgrade, s.etcd.core.Blockers()
		for _, row := range s.store.Members() {
			m.Members = append(m.Members, s.migrationMember(row))
		}
	}
	return m, m.Phase != ""
}

// migrationPhase returns one of the phases in package memberspb, or "" if there was no migration.
func (s *Server) migrationPhase() string {
	switch {
	case !s.migrated:
		return ""
	case s.following() && !s.etcd.core.Marker().CutOver:
		return memberspb.PhaseFollowing
	case s.following() || s.store.AwaitsHashReset():
		return memberspb.PhaseCuttingOver
	}
	return memberspb.PhaseComplete
}

// migrationMember reports which server a member runs. s.etcd must be set.
func (s *Server) migrationMember(row store.Member) memberspb.MigrationMember {
	m := memberspb.MigrationMember{ID: row.ID.String(), Name: row.Name, Runs: memberspb.RunsUnknown}
	if row.ID == s.id {
		m.Runs = memberspb.RunsKvorum
	}
	for _, p := range s.etcd.core.Peers() {
		switch {
		case p.ID != row.ID || !p.Reachable || p.Kind == etcdfollow.Unknown:
		case p.Kind == etcdfollow.Etcd:
			m.Runs, m.Version = memberspb.RunsEtcd, p.Version
		default:
			m.Runs = memberspb.RunsKvorum
		}
	}
	return m
}

// etcdView replaces fetchView before the cutover, when members cannot query each other.
func (s *Server) etcdView(_ context.Context, row store.Member) (MemberView, error) {
	m := s.migrationMember(row)
	if m.Runs == memberspb.RunsUnknown {
		return MemberView{}, errors.New("the member does not respond at its peer URLs")
	}
	v, role := rowOf(row), replica.Follower
	if row.IsLearner {
		role = replica.Learner
	} else if s.member.Leadership().Leader == row.ID {
		role = replica.Leader
	}
	v.Role, v.Version = role.String(), cmp.Or(m.Version, APIVersion)
	v.Partial, v.Runs = true, m.Runs
	return v, nil
}

// blockerLogInterval is the time between two warnings about a blocked cutover.
const blockerLogInterval = time.Minute

// logUntilCutover logs which members run etcd and which run Kvorum, whenever that changes. It
// returns true after the cutover, or false if ctx is done first.
func (s *Server) logUntilCutover(ctx context.Context) bool {
	log := s.cfg.Logger
	if s.cfg.Tuning.InitialCorruptCheck {
		log.Info("the members' keys are compared after the cutover; to compare them now, run " +
			`"kvorum migrate status"`)
	}
	tick := time.NewTicker(s.cfg.electionTimeout())
	defer tick.Stop()
	var logged map[string][]string
	var warnedAt time.Time
	for {
		select {
		case <-tick.C:
		case <-s.etcd.switched:
			log.Info("switched to Kvorum's peer protocol; etcd members can no longer take part",
				"phase", memberspb.PhaseCuttingOver)
			return true
		case <-ctx.Done():
			return false
		}
		now := make(map[string][]string)
		status, _ := s.Migration()
		if len(status.Blockers) > 0 && time.Since(warnedAt) >= blockerLogInterval {
			warnedAt = time.Now()
			log.Warn("the cutover from etcd is blocked",
				"reason", strings.Join(status.Blockers, "; "))
		}
		for _, m := range status.Members {
			now[m.Runs] = append(now[m.Runs], cmp.Or(m.Name, m.ID))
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
