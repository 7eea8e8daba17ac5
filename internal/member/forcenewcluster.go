package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// This file implements --force-new-cluster: after a permanent loss of quorum, one surviving member
// continues as a single-member cluster. See docs/internals/membership.md for the design.

// Errors that reject ForceNewCluster. They are wrapped with a remedy.
var (
	// ErrNoData is returned if the data directory holds no member data.
	ErrNoData = errors.New("--force-new-cluster requires existing member data")
	// ErrHasQuorum is returned if the cluster still has a quorum.
	ErrHasQuorum = errors.New("cannot force a new cluster: the cluster still has a quorum")
)

// quorumProbeTimeout limits the time spent checking whether another member has a quorum.
const quorumProbeTimeout = 5 * time.Second

// prepareForceNewCluster returns the replica options that make this member the only one, or nil for
// a normal start.
func (s *Server) prepareForceNewCluster(have *datadir.Identity) (*replica.Alone, error) {
	log := s.cfg.Logger
	switch action, err := s.dir.DecideForceNew(have, s.cfg.ForceNewCluster, log); action {
	case datadir.SkipForceNew:
		return nil, err
	case datadir.BeginForceNew:
		if err := s.cfg.CheckForceNewCluster(s.Local.ID(), s.Local.Members()); err != nil {
			return nil, err
		}
		s.logForcedPlan()
		if check := s.extensions.BeforeForcing; check != nil {
			if err := check(); err != nil {
				return nil, err
			}
		}
	}
	table := s.Local.MemberTable()
	var others []string
	for _, m := range table.Rows {
		if m.ID != s.Local.ID() {
			others = append(others, fmt.Sprintf("%s (%s)", m.ID, m.Name))
		}
	}
	// The Raft log may have voters that the table lacks, so the revision may rise in any case.
	have.Forced = true
	note := func() error {
		log.Warn("UNSAFE: --force-new-cluster is removing all other members; writes that this "+
			"member has not received are lost", "member-id", s.Local.ID().String(),
			"applied-index", uint64(s.store.Position().Index),
			"left-behind", strings.Join(others, ", "))
		have.ForceNew = datadir.ForceNewStarted
		return s.dir.Write(*have)
	}
	lineage := newDiskID()
	if table.IsRehearsal() {
		lineage = store.RehearsalLineage + lineage
	}
	change := store.MemberChange{Lineage: lineage, Bump: restoreplan.RevisionBump}
	return &replica.Alone{Note: note, Context: store.EncodeMemberChange(change)}, nil
}

// logForcedPlan logs what --force-new-cluster brings back.
func (s *Server) logForcedPlan() {
	table := s.Local.MemberTable()
	hasClusters := len(s.Monitor.HostedPositions()) > 0
	plan := restore.ForcedPlan(s.cfg.DataDir, s.Local.Revision(), s.Local.ID(), table.Rows,
		table.Witness, hasClusters)
	encoded, _ := json.Marshal(plan) // it has only strings and numbers
	s.cfg.Logger.Warn("recovery plan of --force-new-cluster", "plan", json.RawMessage(encoded))
}

// CheckForceNewCluster rejects --force-new-cluster if self is not a member, or if another member
// reports a quorum.
func (c Config) CheckForceNewCluster(self group.MemberID, members []store.Member) error {
	if !slices.ContainsFunc(members, func(m store.Member) bool { return m.ID == self }) {
		return fmt.Errorf("%w: the member in %s has no data yet or was removed from the cluster: "+
			"choose another surviving member, or restore a backup with kvorum restore or kvorum "+
			"snapshot restore", ErrNoData, c.DataDir)
	}
	if c.HasQuorum == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), quorumProbeTimeout)
	defer cancel()
	var wait sync.WaitGroup
	has := make([]bool, len(members))
	for i, m := range members {
		if m.ID != self {
			wait.Go(func() { has[i] = c.HasQuorum(ctx, m.PeerURLs) })
		}
	}
	wait.Wait()
	for i, m := range members {
		if has[i] {
			return fmt.Errorf("%w, according to member %s (%s): start this member without "+
				"--force-new-cluster to let it catch up", ErrHasQuorum, m.ID, m.Name)
		}
	}
	return nil
}
