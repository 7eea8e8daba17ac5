package memberops

import (
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
)

// Witness returns the status of the witness according to the leader, whose view is exact, or else
// according to any member. It returns nil if no member reports a witness.
func Witness(rows []Status) (best *memberspb.Witness) {
	for _, row := range rows {
		if w := row.Witness; w != nil && (best == nil || row.Role == "leader") {
			best = w
		}
	}
	return best
}

// WitnessLines describes the witness and its problems. It returns nil if there is no witness.
func WitnessLines(rows []Status) []string {
	w := Witness(rows)
	if w == nil {
		return nil
	}
	line := fmt.Sprintf("witness: %s at %s", w.State, w.Location)
	switch {
	case w.SingleCopy:
		line += "; engaged"
	case w.Engaged:
		line += "; engaged, and writes are on at least two disks"
	case w.ID != "":
		line += "; not engaged"
	}
	lines := []string{line}
	for _, problem := range witnessProblems(rows) {
		lines = append(lines, "witness: PROBLEM: "+problem)
	}
	for _, row := range rows {
		if row.Witness == nil || row.Witness.Note == "" {
			continue
		}
		lines = append(lines, fmt.Sprintf("witness: member %s: %s", row.Name, row.Witness.Note))
	}
	return lines
}

func witnessProblems(rows []Status) (problems []string) {
	hasLeader := slices.ContainsFunc(rows, func(r Status) bool { return r.Role == "leader" })
	leaders := Witness(rows)
	switch {
	case leaders == nil:
	case leaders.SingleCopy:
		problems = append(problems, "recent writes are on one disk only: start or replace the "+
			"member that is down or behind")
	case leaders.Engaged:
		problems = append(problems, "the leader depends on the witness: start or replace the "+
			"members that are down or behind")
	case leaders.State == witnessctl.Suspended && witnessctl.IsUseful(intendedVoters(rows)):
		problems = append(problems, "the witness is added once the new member has become a "+
			"voter: wait before you stop a member")
	}
	for _, row := range rows {
		w := row.Witness
		switch {
		case w != nil && w.Problem != "":
			problems = append(problems, fmt.Sprintf("member %s: %s", row.Name, w.Problem))
		// Release 0.2.0 reports no problem for a witness that is pending or unknown.
		case w != nil && (w.State == witnessctl.Pending || w.State == "unknown"),
			lacksWitness(row, leaders):
			problems = append(problems, fmt.Sprintf("member %s cannot use the witness yet: wait "+
				"before you stop a member", row.Name))
		}
		if w != nil && w.WaitsFor != "" && !hasLeader {
			problems = append(problems, fmt.Sprintf("member %s may have missed acknowledged "+
				"writes and cannot lead: start member %s or, if its data is lost, run "+
				"\"kvorum recover\"", row.Name, w.WaitsFor))
		}
	}
	return problems
}

// intendedVoters counts the voters and the learners that are promoted once they have caught up.
func intendedVoters(rows []Status) (n int) {
	for _, row := range rows {
		if !row.staysLearner {
			n++
		}
	}
	return n
}

// lacksWitness reports whether a voter has not yet applied the change that added the witness w.
func lacksWitness(row Status, w *memberspb.Witness) bool {
	return w != nil && w.ID != "" && row.votes() && (row.Witness == nil || row.Witness.ID != w.ID)
}

// WitnessHealthy reports whether every member can use the witness, if there is one, and the leader
// does not depend on it.
func WitnessHealthy(rows []Status) bool { return len(witnessProblems(rows)) == 0 }
