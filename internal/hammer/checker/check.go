package checker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Verdict is the result of Check.
type Verdict struct {
	// Operations and Events count what was checked. Unknown counts the operations without a
	// response.
	Operations int `json:"operations"`
	Unknown    int `json:"unknown"`
	Events     int `json:"events"`
	Leases     int `json:"leases"`
	Holds      int `json:"holds"`
	// Sampled is the number of keys checked by Porcupine, and Undecided the number of those for
	// which the search was abandoned.
	Sampled   int `json:"sampled_keys"`
	Undecided int `json:"undecided_keys"`
	// Notes describes what could not be checked, and why.
	Notes []string `json:"notes,omitempty"`
	// Inconclusive is set if the last acknowledged writes could not be verified, and gives the
	// reason.
	Inconclusive string `json:"unjudged,omitempty"`
	// Violations has at most one entry per check. All guarantees held if it is empty and
	// Inconclusive is not set.
	Violations []*Violation `json:"violations"`
}

// OK reports whether all checks passed.
func (v *Verdict) OK() bool { return !v.Violated() && v.Inconclusive == "" }

// Violated reports whether any guarantee was violated.
func (v *Verdict) Violated() bool { return len(v.Violations) > 0 }

// Check runs all checks on a history.
func Check(h *History) *Verdict {
	res := &Verdict{
		Operations: h.Operations(), Leases: len(h.Leases), Holds: len(h.Holds),
		Violations: []*Violation{},
	}
	for o := range h.all() {
		if o.Outcome == Unknown {
			res.Unknown++
		}
	}
	for i, w := range h.Watches {
		res.Events += len(w.Events)
		if w.Broken != nil {
			res.Notes = append(res.Notes, fmt.Sprintf("watcher %d ended early: %v", i+1, w.Broken))
		}
	}
	found := func(v *Violation) {
		if v != nil {
			res.Violations = append(res.Violations, v)
		}
	}
	found(h.oneCluster())
	versions, v := h.versions()
	found(v)
	found(h.origin(versions))
	found(h.snapshots(versions))
	found(h.realTime(versions))
	found(h.lateWrites(versions))
	found(h.watched(versions))
	found(h.leases())
	found(h.locks())
	found(h.sampled(res))
	found(h.recovery())
	return res
}

// oneCluster checks that all responses have the same cluster ID.
func (h *History) oneCluster() *Violation {
	if len(h.Clusters) < 2 {
		return nil
	}
	var parts []string
	for _, cluster := range slices.Sorted(maps.Keys(h.Clusters)) {
		parts = append(parts, fmt.Sprintf("member %x belongs to cluster %x", h.Clusters[cluster],
			cluster))
	}
	return h.violation("one cluster", nil,
		"the endpoints belong to %d clusters: %s; specify the endpoints of a single cluster",
		len(parts), strings.Join(parts, ", "))
}
