package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/voting"
)

// maxBackupLag is the age of a change that is not archived at which the backup counts as failing.
const maxBackupLag = 5 * time.Minute

// Report is the health of an installation.
type Report struct {
	// Findings covers all stores, with the most severe first. The other fields describe Facts.Root.
	Findings Findings `json:"findings"`
	// Groups presents the findings by cause. Only Present sets it and Verdict.
	Groups  []Group `json:"groups,omitempty"`
	Verdict Verdict `json:"verdict,omitzero"`
	// Serving is set if there are a quorum and a leader, and Writable if writes are accepted too.
	Serving  bool `json:"serving"`
	Writable bool `json:"writable"`
	// Tolerates is the number of further voters that may fail.
	Tolerates int `json:"tolerates"`
}

// Assess derives the findings.
func Assess(f Facts) Report {
	root := f.Root
	r := Report{Findings: root.Findings()}
	have, need := root.reachableVotes()
	r.Serving = have >= need && root.any(func(m Member) bool { return m.HasLeader })
	r.Writable = r.Serving && len(r.Findings.with(rejects)) == 0
	r.Tolerates = root.tolerates(r.Findings)
	for _, s := range f.stores()[1:] {
		r.Findings = append(r.Findings, s.Findings()...)
	}
	r.Findings.sort()
	return r
}

// Settling reports whether new facts could soon give another result: a self-test is still running,
// or the only errors are normal right after a change.
func Settling(f Facts, all Findings) bool {
	if !all.Healthy() {
		return all.Where(func(f Finding) bool { return !f.has(transient | brief) }).Healthy()
	}
	return slices.ContainsFunc(f.stores(), func(s Store) bool {
		return !s.Creating && s.any(func(m Member) bool { return m.votes() && !m.Confirmed })
	})
}

// Findings returns the findings of one store, with the most severe first.
func (s Store) Findings() Findings {
	all := Findings{}
	if s.Deleted { // it needs its copies, but no quorum
		for _, m := range s.Members {
			for _, o := range m.Observed {
				o.Severity = Warning // no client depends on it
				all = append(all, s.finding(m, o))
			}
		}
		all.sort()
		return all
	}
	add := func(m Member, observed ...[]Observation) {
		for _, o := range slices.Concat(observed...) {
			if o.Code == CatchingUp && m.Stopped && !s.Creating && !s.mayHaveLeader() {
				o.Code = CopyMissing // there is no source for a transfer, so waiting does not help
			}
			if o.Code == NotStarted && s.isBehindFaultyLink(m) {
				o = Unreached("running, but not reachable by its peers")
			}
			if (o.Code == ReadFailed || o.Code == BadEndpoint) && m.observes(DatabaseUnreadable) {
				continue // a symptom, whose remedy would mislead
			}
			// Every member reports the alarms and the other replicated conditions.
			f := s.finding(m, o)
			if !slices.ContainsFunc(all, func(g Finding) bool {
				return g.Code == f.Code && g.MemberID == f.MemberID &&
					(g.Message == f.Message || f.has(measured))
			}) {
				all = append(all, f)
			}
		}
	}
	if s.Creating { // it has no data to lose, and no leader at first
		add(Member{}, one(Changing, "created"))
		for _, m := range s.Members {
			add(m, m.Observed)
		}
		return all.Where(func(f Finding) bool { return !f.has(transient) })
	}
	add(Member{}, s.Observed, s.checkQuorum(), s.checkWitness(), s.checkVersions(), s.checkBackup(),
		s.checkSafeguards(), when(s.Changing && s.hasLeader(), Changing,
			"moved, or one of its members is being replaced"))
	add(Member{}, s.checkWrites(), s.checkRedundancy())
	for _, m := range s.Members {
		if add(m, m.observations()); m.Running {
			add(m, m.checkCopy(), s.checkPeers(m), s.checkSettings(m), s.checkWitnessUse(m),
				s.checkArchiveKey(m))
		}
		add(m, s.checkLinks(m), s.checkClock(m))
	}
	if s.any(func(m Member) bool { return m.Archive != nil && m.Archive.Writes }) { // a stand-in
		all = all.Where(func(f Finding) bool { return f.Code != BackupStopped })
	}
	if s.Changing && s.lacksVoter() && all.Healthy() { // a move has yet to remove a lost machine
		add(Member{}, one(Incomplete, "no machine reports one of the voters"))
	}
	all.escalateForeignPeers()
	all.omitReplacements()
	all.sort()
	return all
}

// escalateForeignPeers gives ForeignPeer the severity of its critical symptoms, so that it precedes
// them. Their own remedies would not complete a partial restore.
func (all Findings) escalateForeignPeers() {
	cause := func(f Finding) bool { return f.Code == ForeignPeer }
	symptom := func(f Finding) bool { return f.Code == QuorumLost || f.Code == SeparateClusters }
	if !slices.ContainsFunc(all, cause) || !slices.ContainsFunc(all, symptom) {
		return
	}
	for i, f := range all {
		if cause(f) {
			all[i].Severity = Critical
		} else if symptom(f) {
			all[i].Remedy = fmt.Sprintf("resolve %s first; if this finding remains, %s",
				ForeignPeer, f.Remedy)
		}
	}
}

// omitReplacements removes the advice to replace a member if that would fail for lack of a quorum.
func (all Findings) omitReplacements() {
	if !slices.ContainsFunc(all, func(f Finding) bool { return f.Code == QuorumLost }) {
		return
	}
	for i := range all {
		all[i].Remedy = strings.TrimSuffix(all[i].Remedy, orReplace)
	}
}

// Findings returns what a member can tell without its peers, in the order of etcd's errors.
func (m Member) Findings() (all Findings) {
	alone := Store{Members: []Member{m}}
	for _, o := range m.observations() {
		all = append(all, alone.finding(m, o))
	}
	return all
}

func when(condition bool, code Code, detail string) []Observation {
	if !condition {
		return nil
	}
	return one(code, detail)
}

func one(code Code, detail string) []Observation {
	return []Observation{{Code: code, Detail: detail}}
}

func (m Member) observations() []Observation {
	all := append(when(m.Running && !m.HasLeader, NoLeader, ""), m.Observed...)
	for _, c := range m.Conflicts {
		all = append(all, Observation{Code: HistoryConflict, Detail: c.Name})
	}
	switch a := m.Archive; {
	case a == nil:
	case a.Problem != "":
		all = append(all, Observation{Code: BackupFailing, Detail: a.Problem})
	case a.Writes && a.LagSeconds > maxBackupLag.Seconds():
		all = append(all, Observation{Code: BackupFailing, Detail: fmt.Sprintf(
			"changes have not been archived for %v", time.Duration(a.LagSeconds)*time.Second)})
	}
	return all
}

func (m Member) checkCopy() []Observation {
	switch {
	case m.Receiving:
		return one(CatchingUp, "receiving a snapshot, and serves no linearizable reads "+
			"yet: do not restart it, or the transfer starts over")
	case !m.HasLeader:
		return nil
	case m.Joining, m.Starting && m.ReadError == "":
		return one(CatchingUp, "catching up with the leader")
	case m.ReadError != "" && m.Learner: // no quorum depends on it
		return []Observation{{Code: ReadFailed, Detail: m.ReadError, Severity: Warning}}
	}
	return when(m.ReadError != "", ReadFailed, m.ReadError)
}

func (s Store) checkQuorum() []Observation {
	have, need := s.reachableVotes()
	switch unknown := s.count(Member.unknown); {
	case unknown > 0 && have+unknown >= need:
		return nil
	case len(s.Machines) > 0 && len(s.intendedVoters()) == 0: // the source of a move is gone
		return when(!s.any(func(m Member) bool { return m.HasLeader }), QuorumLost,
			"no machine runs a voting member")
	// A read proves that there is a quorum, even if the observer cannot reach it.
	case len(s.intendedVoters()) == 0, s.any(func(m Member) bool { return m.Confirmed }):
		return nil
	case have >= need:
		return when(!s.any(func(m Member) bool { return m.HasLeader }), QuorumLost,
			"a majority of the members is running, but has not elected a leader")
	}
	return one(QuorumLost, fmt.Sprintf("%d of %d voting members are reachable, but a "+
		"quorum is %d", s.count(Member.votes), len(s.configurations()[0]), need))
}

// checkWrites reports a store that has a leader but commits nothing. Reads and heartbeats do not
// show that, because they use no disk.
func (s Store) checkWrites() []Observation {
	stalled := func(m Member) bool { return m.votes() && m.observes(DiskStalled) }
	have, need := s.reachableVotes()
	switch n := s.count(stalled); {
	case !s.hasLeader():
		return nil
	case n > 0 && have-n < need:
		return one(WritesStalled, "too few voters have a working disk")
	}
	return when(s.any(func(m Member) bool { return m.Leads && (m.CommitStalled || stalled(m)) }),
		WritesStalled, "the leader cannot commit its pending entries")
}

// checkPeers reports missing connections between voters. Two followers need theirs only once the
// leader fails.
func (s Store) checkPeers(m Member) (all []Observation) {
	for _, peer := range s.Members {
		conflict := slices.ContainsFunc(m.Conflicts,
			func(c memberspb.Conflict) bool { return c.ID == peer.ID })
		rejected := conflict || peer.observes(Waiting)
		if m.votes() && peer.votes() && slices.Contains(m.Disconnected, peer.ID) && !rejected {
			all = append(all, Observation{Code: Disconnected, Detail: peer.label()})
		}
	}
	return all
}

// checkSettings reports safeguards that m lacks although another member has them.
func (s Store) checkSettings(m Member) []Observation {
	all := when(m.Leads && m.Archive == nil && m.Version != "" &&
		s.any(func(o Member) bool { return o.Archive != nil }), BackupStopped, "")
	switch {
	case s.Name != "" || !s.any(func(o Member) bool { return o.Audited != nil && *o.Audited }):
	case m.Audited == nil:
		all = append(all, Observation{Code: AuditMissing, Detail: " (not reported by its version)"})
	case !*m.Audited:
		all = append(all, Observation{Code: AuditMissing})
	}
	return all
}

// checkBackup accepts any member's restorable point, because a new leader may not have read it yet.
func (s Store) checkBackup() []Observation {
	archives := s.any(func(m Member) bool { return m.Leads && m.Archive != nil })
	restorable := s.any(func(m Member) bool { return m.Archive != nil && !m.Archive.To.IsZero() })
	if !archives || restorable {
		return nil
	}
	if s.any(func(m Member) bool { return m.Leads && m.Archive != nil && m.Archive.Unread }) {
		isFailing := func(m Member) bool { return m.Archive != nil && m.Archive.Problem != "" }
		return when(!s.any(isFailing), BackupUnknown, "")
	}
	return when(!s.any(func(m Member) bool { return m.observes(BackupGap) }), BackupEmpty, "")
}

func (s Store) checkVersions() []Observation {
	var versions []string
	for _, m := range s.Members {
		if m.Version != "" && !slices.Contains(versions, m.Version) {
			versions = append(versions, m.Version)
		}
	}
	slices.Sort(versions)
	return when(s.Name == "" && len(versions) > 1, MixedVersions, strings.Join(versions, ", "))
}

func (s Store) checkWitness() []Observation {
	intendedVoters := len(s.intendedVoters())
	switch w := s.Witness(); {
	case w == nil:
	case w.SingleCopy:
		return []Observation{{Code: SingleCopy}}
	case w.Engaged:
		return []Observation{{Code: WitnessEngaged}}
	case w.State == voting.WitnessSuspended:
		return when(voting.IsWitnessUseful(intendedVoters), WitnessPending, "the witness is added "+
			"once the new member has become a voter: wait before you stop a member")
	}
	return nil
}

func (s Store) checkWitnessUse(m Member) (all []Observation) {
	var own memberspb.Witness
	if m.Witness != nil {
		own = *m.Witness
	}
	switch leaders := s.Witness(); {
	case own.Problem != "" && own.State == "unknown", own.Problem == voting.WitnessNotAddedYet:
		all = one(WitnessPending, "member "+m.label()+": "+own.Problem)
	case own.Problem != "":
		all = one(WitnessUnusable, own.Problem)
	// Release 0.2.0 reports no problem for a witness that is pending or unknown.
	case own.State == voting.WitnessPending, own.State == "unknown",
		leaders != nil && leaders.ID != "" && m.votes() && own.ID != leaders.ID:
		all = one(WitnessPending, "member "+m.label()+" cannot use the witness yet: wait "+
			"before you stop a member")
	}
	return slices.Concat(all, when(own.WaitsFor != "" && !s.hasLeader(), CannotLead, own.WaitsFor),
		when(own.Note != "", WitnessSetting, own.Note))
}
