package checker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Violation is a violated guarantee and the evidence for it.
type Violation struct {
	// Check is the name of the failed check, as listed in the package comment.
	Check string `json:"promise"`
	// Reason describes the violation in one sentence.
	Reason string `json:"reason"`
	// Evidence is a minimal part of the history that shows the violation, in time order.
	Evidence []Evidence `json:"evidence"`
}

// Evidence describes one operation for display.
type Evidence struct {
	Who  string `json:"who"`
	What string `json:"what"`
	// From and To are the start and end times, relative to the start of the run. Open is true if
	// there was no response.
	From time.Duration `json:"from_ns"`
	To   time.Duration `json:"to_ns"`
	Open bool          `json:"open,omitempty"`
}

// maxEvidence limits the evidence of one violation.
const maxEvidence = 40

func (h *History) violation(
	check string, ops []Operation, format string, args ...any,
) *Violation {
	v := &Violation{
		Check: check, Reason: fmt.Sprintf(format, args...), Evidence: []Evidence{},
	}
	for i := range ops[:min(len(ops), maxEvidence)] {
		o := &ops[i]
		e := Evidence{
			Who: o.actor(), What: h.Describe(o), From: o.Call, To: o.Return,
			Open: o.Outcome == Unknown,
		}
		if !slices.Contains(v.Evidence, e) {
			v.Evidence = append(v.Evidence, e)
		}
	}
	slices.SortStableFunc(v.Evidence, func(a, b Evidence) int {
		return cmp.Compare(a.From, b.From)
	})
	return v
}

// String returns the reason, followed by one line per piece of evidence.
func (v *Violation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", v.Check, v.Reason)
	for _, e := range v.Evidence {
		to := fmt.Sprintf("%.3f", e.To.Seconds()*1e3)
		if e.Open {
			to = "?"
		}
		fmt.Fprintf(&b, "  %.3f to %s ms  %s: %s\n", e.From.Seconds()*1e3, to, e.Who, e.What)
	}
	return b.String()
}
