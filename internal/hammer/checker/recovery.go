package checker

import "time"

// RecoveryFailure describes members that did not recover after a fault, although their network and
// disks were healthy again.
type RecoveryFailure struct {
	// Who names the members, Text describes the fault, and Reason explains why they are down.
	Who, Text, Reason string
	// Since is when the fault started, and Until is when the wait for recovery ended.
	Since, Until time.Duration
}

// recovery checks for members that could not restart, and so lost their acknowledged writes.
func (h *History) recovery() *Violation {
	if len(h.RecoveryFailures) == 0 {
		return nil
	}
	a := h.RecoveryFailures[0]
	v := h.violation("recovery", h.lastWrite(a.Since), "%s %s, and did not recover from the data "+
		"on disk. The acknowledged writes stored there are lost: %s", a.Who, a.Text, a.Reason)
	v.Evidence = append(v.Evidence, Evidence{
		Who: a.Who, What: "did not recover", From: a.Since, To: a.Until,
	})
	return v
}

// lastWrite returns the latest write that was acknowledged before the given time.
func (h *History) lastWrite(before time.Duration) (last []Operation) {
	for o := range h.all() {
		if o.wrote() && o.Return <= before && (last == nil || o.Revision > last[0].Revision) {
			last = []Operation{*o}
		}
	}
	return last
}
