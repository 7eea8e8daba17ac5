package health

import (
	"cmp"

	"github.com/kvorum/kvorum/client/clusterspb"
)

// Output is a field or a line that predates codes. Programs match its text, so the table fixes
// which findings it lists, and their wording.
type Output int

// The outputs.
const (
	StatusErrors    Output = iota // the errors of etcd's StatusResponse
	StatusWarning                 // memberspb.WarningOf
	HealthReason                  // the reason of /health
	CorruptionCheck               // /readyz/data_corruption
	Rejecting                     // "rejecting" in the console's API
	RowErrors                     // what "kvorum status" adds to the errors of a member
	WitnessProblems               // its lines "witness: PROBLEM"
	WitnessNotes                  // its other lines about members and the witness
	ArchiveProblem                // its line "archive:"
	Unaudited                     // its warning about audit logs
	MemberProblems                // clusterspb.LogicalMember.Problems
	ClusterProblems               // clusterspb.LogicalCluster.Problems, if the wording differs
)

// Texts returns the findings that belong in an output, in its wording.
func (all Findings) Texts(out Output) (list []string) {
	for _, f := range all {
		if text, listed := f.Code.row().texts[out]; listed {
			list = append(list, f.expand(text))
		}
	}
	return list
}

// First returns the first of Texts, or "".
func (all Findings) First(out Output) string { return cmp.Or(all.Texts(out)...) }

// Problems returns the output MemberProblems, which omits the alarms of other members.
func (m Member) Problems() []string {
	own := func(f Finding) bool { return f.MemberID == m.ID || f.MemberID == "0" }
	return m.Findings().Where(own).Texts(MemberProblems)
}

// Describe sets the state, the problems and the findings of the logical cluster that s describes.
func (s Store) Describe(c *clusterspb.LogicalCluster) {
	all, degraded := s.Findings(), false
	for _, f := range all {
		r := f.Code.row()
		if f.Member == "" && f.Severity == Critical && s.hasLeader() {
			c.Problems, degraded = append(c.Problems, f.Message), true
		}
		if f.Member == "" || f.Severity == Warning && !f.has(tenantsOwn) {
			continue
		}
		text := cmp.Or(r.texts[ClusterProblems], r.texts[MemberProblems], r.message)
		c.Problems = append(c.Problems, f.Member+": "+f.expand(text))
		// A copy that a move adds takes no redundancy away.
		added := s.any(func(m Member) bool { return m.ID == f.MemberID && m.Joining })
		expected := f.has(transient) || f.Code == NoLeader && added
		degraded = degraded || !s.Changing || !expected || s.lacksVoter()
	}
	switch {
	case s.Deleted:
		c.State = clusterspb.StateDeleted
	case s.Creating:
		c.State = clusterspb.StateCreating
	case !s.mayHaveLeader():
		c.State = clusterspb.StateUnavailable
	case degraded, !s.hasLeader():
		c.State = clusterspb.StateDegraded
	case s.Changing:
		c.State = clusterspb.StateMoving
	default:
		c.State = clusterspb.StateHealthy
	}
	Attach(c, Extension{Findings: all})
}
