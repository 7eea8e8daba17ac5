package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica"
)

// This file gathers the facts from which package health decides.

const (
	// BundleReport is the kind of report with a member's part of "kvorum status --bundle".
	BundleReport = "bundle"
	// nearlyFull is the fraction of a limit above which its use needs attention.
	nearlyFull = 0.8
)

// LogicalFacts describes the logical clusters of a root, and the conditions of their machines.
// With beforeStop, their members run TestBeforeStop instead of SelfTest.
type LogicalFacts func(ctx context.Context, beforeStop bool) ([]health.Store, []health.Observation)

// ServeLogicalFacts includes logical clusters in the health of this cluster.
func (s *Server) ServeLogicalFacts(f LogicalFacts) { s.logicalFacts.Store(&f) }

// Name returns the name of the member and of its machine.
func (s *Server) Name() string { return s.cfg.Name }

// Describe returns this member's facts without waiting for anything. The result is not Confirmed.
func (s *Server) Describe() health.Member {
	st, table := s.member.Status(), s.store.MemberTable()
	row, listed := table.Lookup(s.id)
	m := health.Member{
		ID: s.id.String(), Name: s.cfg.Name, Running: true, Disk: s.disk, Version: s.cfg.Version,
		Learner: !listed || row.IsLearner, Joining: !listed || row.IsLearner && row.AutoPromote,
		Leads: st.Role == replica.Leader, HasLeader: st.Leader != 0, Logical: s.cfg.Logical != nil,
		Receiving: s.counts.receiving.Load() != 0, Joint: table.Config.IsJoint(),
		Conflicts: s.histories.conflicts(table), Witness: s.witness.View(),
		Audited: new(s.audit != nil), Archive: s.archiver.View(),
		Figures: health.Figures{
			APIVersion: APIVersion, Term: uint64(st.Term), Index: uint64(st.Committed),
			Applied: uint64(st.Applied), Revision: s.store.Revision(),
			SizeBytes: s.store.SizeBytes(), Features: s.features(),
		},
	}
	m.Scrubbed = s.integrity.Scrubbed()
	m.Observe(s.integrity.Observe()...)
	select {
	case <-s.ready:
	default:
		m.Starting = true
	}
	for _, row := range table.Rows {
		if !row.IsLearner {
			m.Voters = append(m.Voters, row.ID.String())
		}
	}
	for _, id := range s.disconnected() {
		m.Disconnected = append(m.Disconnected, fmt.Sprintf("%x", id))
	}
	m.Observe(slices.Concat(s.observeProcess(), s.audit.Observe(), s.autopilot.Observe(st.Leader),
		s.selfTest.observed(), s.observeSpace(), s.archiver.Observe())...)
	return m
}

func (s *Server) disconnected() (ids []uint64) {
	for _, p := range s.PeerStatuses() {
		if !p.Active() && !s.migrator.Following() {
			ids = append(ids, uint64(p.ID))
		}
	}
	return ids
}

func (s *Server) observeProcess() (all []health.Observation) {
	observe := func(code health.Code, holds bool) {
		if holds {
			all = append(all, health.Observation{Code: code})
		}
	}
	observe(health.ForcedNewCluster, s.cfg.ForceNewCluster)
	all = append(all, s.admission.Observe()...)
	observe(health.BackupDisabled, s.FormerArchive() != "")
	observe(health.Rehearsal, s.cfg.Logical == nil && s.Rehearsal())
	observe(health.Migrating, s.migrator.Following())
	if err := durable.CheckPinned(s.cfg.FS); err != nil {
		all = append(all, health.Observation{Code: health.DataHidden, Detail: err.Error()})
	}
	return all
}

// observeSpace reports the alarms and the quotas.
func (s *Server) observeSpace() (all []health.Observation) {
	compact := ""
	if revision := s.store.Revision(); revision > s.store.CompactRevision() {
		compact = fmt.Sprint("kvorum compact ", revision)
	}
	for _, a := range s.ActiveAlarms() {
		o := health.Alarm(a.MemberID, a.Alarm.String())
		if o.Code == health.NoSpace && compact != "" {
			o.Command = compact + " && kvorum alarm disarm"
		}
		all = append(all, o)
	}
	size, quota := s.store.SizeBytes(), s.Quota()
	if all == nil && isNearlyFull(size, quota) {
		all = append(all, health.Observation{
			Code: health.QuotaLow, Command: compact,
			Detail: terminal.Size(size) + " of its quota of " + terminal.Size(quota),
		})
	}
	full := 0
	for _, q := range s.store.Quotas() {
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

// survey queries all members and machines. The views are sorted by ID.
func (s *Server) survey(
	ctx context.Context, beforeStop bool,
) (views []MemberView, facts health.Facts) {
	before := s.member.Status()
	var own MemberView
	var wait sync.WaitGroup
	wait.Go(func() { own = s.ownView(ctx, true) })
	if logical := s.logicalFacts.Load(); logical != nil {
		wait.Go(func() { facts.Logical, facts.Root.Observed = (*logical)(ctx, beforeStop) })
	}
	views = s.queryViews(ctx, true)
	wait.Wait()
	views = append(views, own)
	slices.SortFunc(views, func(a, b MemberView) int {
		return cmp.Or(len(a.ID)-len(b.ID), cmp.Compare(a.ID, b.ID))
	})
	rows := s.store.Members()
	for i := range views {
		v := &views[i]
		// A member that has just joined does not know that it is a learner.
		for _, row := range rows {
			if row.ID.String() == v.ID {
				v.Learner, v.AutoPromote = row.IsLearner, row.IsLearner && row.AutoPromote
				if row.IsLearner && row.Replaces != 0 {
					v.Replaces = row.Replaces.String()
				}
			}
		}
		m := v.facts()
		if v.Facts == nil && m.Running && !v.Partial { // an earlier release performs no self-test
			m.Confirmed = own.Facts.Confirmed && v.Leader == own.Leader && v.Term == own.Term &&
				v.Applied >= uint64(before.Committed)
		}
		m.ID, m.Learner, m.Joining, v.Facts = v.ID, v.Learner, v.AutoPromote, nil
		facts.Root.Members = append(facts.Root.Members, m)
	}
	return views, facts
}

// facts returns v.Facts, or derives them for a member that has sent none.
func (v MemberView) facts() health.Member {
	switch {
	case v.Facts != nil:
		return *v.Facts
	case v.Role == roleUnknown && len(v.ClientURLs) == 0:
		return health.Absent(v.Name, health.NotStarted, "")
	case v.Role == roleUnknown:
		return health.Absent(v.Name, health.Unreachable, v.Error)
	}
	m := health.Member{
		Name: v.Name, Running: true, Leads: v.Role == replica.Leader.String(),
		HasLeader: v.Leader != "" || v.Partial, Witness: v.Witness, Audited: v.Audited,
		Version: v.Kvorum,
		Figures: health.Figures{
			APIVersion: v.Version, Term: v.Term, Index: v.Committed, Applied: v.Applied,
			Revision: v.Revision, SizeBytes: v.Disk.SizeBytes, Features: v.Features,
		},
	}
	if a := v.Archive; a != nil {
		m.Archive = &memberspb.Archive{Writes: a.Recording, To: a.Time, Problem: a.Problem}
	}
	for _, name := range v.Conflicts {
		m.Conflicts = append(m.Conflicts, memberspb.Conflict{Name: name})
	}
	for _, p := range v.Peers {
		if !p.Connected {
			m.Disconnected = append(m.Disconnected, p.ID)
		}
	}
	m.ObserveText(v.Rejecting)
	return m
}

// Health assesses the cluster and its logical clusters. It performs no authorization and needs no
// quorum.
func (s *Server) Health(ctx context.Context) health.Report {
	return health.Assess(s.gatherFacts(ctx, false))
}

// AnnounceStop returns the reasons not to stop this member's machine now. If there are none, the
// caller must stop it. The other machines do not count on this one from before the check, so two
// that check at the same time cannot rely on each other.
func (s *Server) AnnounceStop(ctx context.Context) []health.Obstacle {
	s.selfTest.stopping.Store(true)
	facts := s.gatherFacts(ctx, true)
	obstacles := health.CanStop(facts, *facts.Root.Member(s.id.String()))
	s.selfTest.stopping.Store(len(obstacles) == 0)
	return obstacles
}

// gatherFacts queries all machines. The periodic checks of the witness are seconds apart, so it is
// also tested before a stop, after which the quorum may depend on it.
func (s *Server) gatherFacts(ctx context.Context, beforeStop bool) health.Facts {
	var witnessErr error
	if beforeStop {
		witnessErr = s.witness.Verify()
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	_, facts := s.survey(ctx, beforeStop)
	if witnessErr != nil && s.cfg.Logical != nil {
		witnessErr = errors.New(Withheld)
	}
	if witnessErr != nil {
		facts.ObserveWitness(witnessErr.Error())
	}
	return facts
}

// TestBeforeStop is like SelfTest, but also reads the record of the witness, if there is one.
func (s *Server) TestBeforeStop(ctx context.Context) health.Member {
	within, cancel := context.WithTimeout(ctx, reportTimeout/2)
	defer cancel()
	err := s.witness.VerifyRecord(within)
	m := s.SelfTest(ctx)
	if err != nil {
		m.Observe(health.Observation{Code: health.WitnessUnusable, Detail: err.Error()})
	}
	return m
}

// extendStatus adds what the caller has requested with health.RequestKey, if anything.
func (s *Server) extendStatus(ctx context.Context, resp *pb.StatusResponse) error {
	var e health.Extension
	request := health.Request(cmp.Or(metadata.ValueFromIncomingContext(ctx, health.RequestKey)...))
	switch request {
	case health.RequestMember:
		e.Member = new(s.forClients(s.SelfTest(ctx)))
	case health.RequestMemberStop:
		e.Member = new(s.forClients(s.TestBeforeStop(ctx)))
	case health.RequestFacts, health.RequestStop:
		facts := s.gatherFacts(ctx, request == health.RequestStop)
		if s.authorizer.RequireAdmin(ctx) != nil {
			facts.Redact()
		}
		e.Facts = &facts
	case health.RequestBundle:
		if err := s.RequireAdmin(ctx); err != nil {
			return err
		}
		e.Bundle = make(map[string]json.RawMessage)
		for _, r := range s.CollectReports(ctx, BundleReport, nil) {
			if r.Err == nil {
				e.Bundle[r.ID.String()] = r.Data
			}
		}
	default:
		return nil
	}
	health.Attach(resp, e)
	return nil
}
