package memberops

import (
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/client/memberspb"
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
	if w := Witness(rows); w != nil && w.SingleCopy {
		problems = append(problems, "recent writes are on one disk only: start or replace the "+
			"member that is down or behind")
	}
	for _, row := range rows {
		w := row.Witness
		if w != nil && w.Problem != "" {
			problems = append(problems, fmt.Sprintf("member %s: %s", row.Name, w.Problem))
		}
		if w != nil && w.WaitsFor != "" && !hasLeader {
			problems = append(problems, fmt.Sprintf("member %s may have missed acknowledged "+
				"writes and cannot lead: start member %s or, if its data is lost, run "+
				"\"kvorum recover\"", row.Name, w.WaitsFor))
		}
	}
	return problems
}

// WitnessHealthy reports whether every member can use the witness, if there is one, and writes are
// on more than one disk.
func WitnessHealthy(rows []Status) bool { return len(witnessProblems(rows)) == 0 }
