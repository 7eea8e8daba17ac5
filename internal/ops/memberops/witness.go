package memberops

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// WitnessLines describes the witness and its problems. It returns nil if there is no witness.
func (r *Assessment) WitnessLines() []string {
	w := r.Facts.Root.Witness()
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
	for _, problem := range r.Own().Texts(health.WitnessProblems) {
		lines = append(lines, "witness: PROBLEM: "+problem)
	}
	for _, note := range r.Own().Texts(health.WitnessNotes) {
		lines = append(lines, "witness: "+note)
	}
	return lines
}
