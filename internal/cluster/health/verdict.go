package health

import (
	"fmt"
	"slices"
)

// Verdict summarizes a Report for a human reader.
type Verdict struct {
	// Severity is that of the worst finding, or "" if there is none.
	Severity Severity `json:"severity,omitempty"`
	// Text, followed by the message of Finding, is the summary. Either may be missing.
	Text    string   `json:"text,omitempty"`
	Finding *Finding `json:"finding,omitempty"`
	// Availability describes the fault tolerance or the outage. It is "" if writes are rejected.
	Availability string `json:"availability,omitempty"`
}

// Present is Assess for the console: it also sets Report.Groups and Report.Verdict.
func Present(f Facts) Report {
	r := Assess(f)
	r.Groups = r.Findings.Group()
	r.Verdict = Verdict{Availability: f.Root.availability(r)}
	if len(r.Groups) > 0 {
		r.Verdict.Severity, r.Verdict.Finding = r.Groups[0].Severity, r.Groups[0].headline()
	}
	switch {
	case r.Findings.Healthy():
		r.Verdict.Text = f.Root.describeLeader(r.Findings)
	case r.Verdict.Finding.Code == QuorumLost && !r.Serving && !f.Root.mayBeInMinority():
		r.Verdict.Text = "Writes fail."
	}
	return r
}

// headline returns the finding that users notice first: a critical consequence, or else the cause.
func (g Group) headline() *Finding {
	isCritical := func(c Group) bool { return c.Severity == Critical }
	if i := slices.IndexFunc(g.Consequences, isCritical); i >= 0 {
		g = g.Consequences[i]
	}
	return &g.Findings[0]
}

// describeLeader summarizes a store that has at most warnings.
func (s Store) describeLeader(warnings Findings) string {
	leader, size := s.leader(), len(s.Members)
	switch {
	case size == 1 && len(warnings) == 0:
		return "The single member is healthy."
	case size == 1:
		return ""
	case leader == nil:
		return "An election is in progress."
	case len(warnings) == 0:
		return fmt.Sprintf("All %d members are healthy; %s is the leader.", size, leader.label())
	}
	return fmt.Sprintf("%s is the leader of %d members.", leader.label(), size)
}

func (s Store) availability(r Report) string {
	const available = "Reads and writes are available. "
	switch {
	case !r.Serving && s.mayBeInMinority():
		return "This is the view of a minority, through which writes fail and reads may be stale."
	case !r.Serving:
		return "Writes fail and reads may be stale until a majority of the members is reachable " +
			"again. Until then, members cannot be added, replaced or removed."
	case !r.Writable:
		return ""
	case s.count(func(m Member) bool { return !m.Learner }) == 1:
		return available + "A single member has no fault tolerance; a cluster of three " +
			"tolerates one failure."
	case r.Tolerates == 0:
		return available + "Every member stores all keys, and the cluster cannot tolerate the " +
			"loss of any running member."
	}
	return fmt.Sprintf("%sEvery member stores all keys, and the cluster can tolerate the loss of "+
		"%d of them.", available, r.Tolerates)
}
