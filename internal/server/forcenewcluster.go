package server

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
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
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

// ErrLeftBehind is the stop reason of a member whose cluster was re-created without it by
// --force-new-cluster.
var ErrLeftBehind = errors.New("the cluster was re-created without this member")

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
		if err := s.cfg.checkForceNewCluster(s.id, s.store.Members()); err != nil {
			return nil, err
		}
		s.logForcedPlan()
		if err := s.witness.FenceFirst(); err != nil {
			return nil, err
		}
	}
	table := s.store.MemberTable()
	var others []string
	for _, m := range table.Rows {
		if m.ID != s.id {
			others = append(others, fmt.Sprintf("%s (%s)", m.ID, m.Name))
		}
	}
	note := func() error {
		log.Warn("UNSAFE: --force-new-cluster is removing all other members; writes that this "+
			"member has not received are lost", "member-id", s.id.String(),
			"applied-index", uint64(s.store.Position().Index),
			"left-behind", strings.Join(others, ", "))
		have.ForceNew = datadir.ForceNewStarted
		return s.dir.Write(*have)
	}
	lineage := newDiskID()
	if table.IsRehearsal() {
		lineage = store.RehearsalLineage + lineage
	}
	return &replica.Alone{
		Note: note, Context: store.EncodeMemberChange(store.MemberChange{Lineage: lineage}),
	}, nil
}

// logForcedPlan logs what --force-new-cluster brings back. The rest of the Raft log is applied
// later, so the revisions are lower bounds.
func (s *Server) logForcedPlan() {
	plan, revision := restore.NewPlan(), s.store.Revision()
	root := plan.Stores[0]
	root.Source, root.Revision, root.NextRevision = s.cfg.DataDir, revision, revision
	plan.Losses = []string{"Writes that this member has not received do not come back."}
	plan.Warn("the revisions of lost writes are issued again, and no archive is fenced: restart " +
		"all clients, and keep the former members down")
	if w := s.store.MemberTable().Witness; w != nil && w.ID != 0 {
		plan.Fences = []string{"the witness at " + w.Location}
	}
	if s.cfg.Hosted != nil && len(s.cfg.Hosted.Positions()) > 0 {
		plan.Warn("logical clusters are left out: run \"kvorum recover --all\" for those that " +
			"have lost their quorum")
	}
	encoded, _ := json.Marshal(plan) // it has only strings and numbers
	s.cfg.Logger.Warn("recovery plan of --force-new-cluster", "plan", json.RawMessage(encoded))
}

// checkForceNewCluster rejects --force-new-cluster if self is not a member, or if another member
// reports a quorum.
func (c Config) checkForceNewCluster(self group.MemberID, members []store.Member) error {
	if !slices.ContainsFunc(members, func(m store.Member) bool { return m.ID == self }) {
		return fmt.Errorf("%w: the member in %s has no data yet or was removed from the cluster: "+
			"choose another surviving member, or restore a backup with kvorum restore or kvorum "+
			"import etcd-snapshot", ErrNoData, c.DataDir)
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

// configAndLineage returns the configuration index and lineage ID that this member sends in the
// peer handshake.
func (h *handshaker) configAndLineage() (group.Index, string) {
	table := h.store.MemberTable()
	return table.ConfigIndex, table.Lineage
}

// checkLineage rejects a peer that --force-new-cluster has split from this member, which shows in a
// different lineage ID. The two Raft logs have diverged, and either could overwrite the other. A
// member without data matches any lineage ID.
func (h *handshaker) checkLineage(t store.MemberTable, g transport.Greeting) error {
	switch {
	case g.Lineage == t.Lineage || g.Knows == 0 || t.ConfigIndex == 0:
		return nil
	case t.IsRehearsal() != (store.MemberTable{Lineage: g.Lineage}).IsRehearsal():
		// A rehearsal replaces nothing, so it must not stop a real member.
		return fmt.Errorf("only one of the members %s and %s was restored as a rehearsal: "+
			"restore it again like the others", h.id, g.From)
	case t.Lineage == "":
		return fmt.Errorf("member %s started a new cluster with --force-new-cluster, and this "+
			"member is not part of it", g.From)
	}
	at := "ANY-MEMBER"
	if len(h.cfg.AdvertiseClientURLs) > 0 {
		at = h.cfg.AdvertiseClientURLs[0]
	}
	return fmt.Errorf("%w: member %s was not part of \"kvorum recover\" or "+
		"--force-new-cluster, and may have writes that the new cluster lacks: to rejoin, set its "+
		"data aside with \"kvorum conflict --endpoints %s --keep %s --data-dir DIR\", and start "+
		"it with --join %[3]s (with authentication, also --join-user)",
		transport.ErrLeftBehind, g.From, at, h.cfg.Name)
}

// leftBehindState tracks reports that the cluster was re-created without this member. It is safe
// for concurrent use.
type leftBehindState struct {
	mu sync.Mutex
	// since is the time of the first report received without a leader. A report received while
	// there is a leader resets it.
	since    time.Time
	reported bool // whether a report has been received before
}

// leftBehindTimeouts is a number of election timeouts. A member that has served for less time stops
// as soon as a peer reports that the cluster was re-created without it. Any other member stops
// after it has had no leader for that long.
const leftBehindTimeouts = 10

// report records a left-behind report. It returns whether the member must stop, and whether this is
// the first report and should be logged.
//
// A member that has just started stops at once: together with other returning members it could
// revive the old cluster. A member that has served for a long time may be in the right cluster,
// because the operator may have forced a member that was only partitioned. It stops only after a
// long time without a leader.
func (b *leftBehindState) report(
	served time.Duration, hasLeader bool, now time.Time, electionTimeout time.Duration,
) (stop, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first, b.reported = !b.reported, true
	switch {
	case served < leftBehindTimeouts*electionTimeout:
		return true, first
	case hasLeader:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = now
	}
	return !b.since.IsZero() && now.Sub(b.since) >= leftBehindTimeouts*electionTimeout, first
}

// leftBehind handles a peer's report that it re-created the cluster without this member.
func (h *handshaker) leftBehind(by group.MemberID, err error) {
	served := h.member.ServedFor()
	h.tasks.GoWhenStarted(func() {
		stop, first := h.behind.report(served, h.member.HasLeader(), time.Now(),
			h.cfg.electionTimeout())
		if stop {
			h.member.Fail(fmt.Errorf("%w, according to member %s: %w", ErrLeftBehind, by, err))
		} else if first {
			h.cfg.Logger.Warn("another member started a separate cluster with "+
				"--force-new-cluster; this member keeps running while it has a leader. Decide "+
				"which cluster to keep and stop the other; to keep this one, remove that member "+
				"with kvorum member remove", "member-id", by.String())
		}
	})
}
