package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// LateMax is how long a key may outlive its lease's TTL, in addition to the extension after a
// leader election. It allows time to detect the expiry and delete the key.
const LateMax = 15 * time.Second

// leases checks for keys that expired early or did not expire.
func (h *History) leases() *Violation {
	for _, l := range h.Leases {
		if lived := l.Gone - l.Renewed; l.Gone > 0 && lived < l.TTL {
			return h.lease(l, l.Gone, "from the last renewal until the key was deleted",
				"lease %x expired %v after it was renewed, before its TTL of %v", l.ID,
				lived.Round(time.Millisecond), l.TTL)
		}
		if l.There > 0 && l.There-h.undisturbed(l) > l.TTL+LateMax {
			return h.lease(l, l.There, "from the last renewal until the key was last seen",
				"lease %x did not expire: its key still existed %v after it was renewed, with a "+
					"TTL of %v", l.ID, (l.There - l.Renewed).Round(time.Millisecond), l.TTL)
		}
	}
	return nil
}

// undisturbed returns the last time before l.There at which a renewal, an election or a fault could
// have extended the lease.
func (h *History) undisturbed(l Lease) time.Duration {
	since := max(l.Renewed, l.Led)
	for _, d := range h.Disturbed {
		if d.From < l.There {
			since = max(since, min(d.To, l.There))
		}
	}
	return since
}

func (h *History) lease(
	l Lease, to time.Duration, what, format string, args ...any,
) *Violation {
	v := h.violation("leases", nil, format, args...)
	v.Evidence = []Evidence{{
		Who: fmt.Sprintf("lease %x", l.ID), What: what, From: l.Renewed, To: to,
	}}
	return v
}

// locks checks for overlapping holders and for fencing tokens that did not increase.
func (h *History) locks() *Violation {
	holds := slices.Clone(h.Holds)
	slices.SortFunc(holds, func(a, b Hold) int {
		return cmp.Or(cmp.Compare(a.Lock, b.Lock), cmp.Compare(a.Since, b.Since))
	})
	for i := 1; i < len(holds); i++ {
		a, b := holds[i-1], holds[i]
		reason := ""
		switch {
		case a.Lock != b.Lock:
			continue
		case b.Since < a.Until:
			reason = "two clients held it at the same time"
		case b.Token <= a.Token:
			reason = fmt.Sprintf("the fencing token did not increase: %d followed %d", b.Token,
				a.Token)
		default:
			continue
		}
		v := h.violation("locks", nil, "lock %s: %s", a.Lock, reason)
		for _, hold := range []Hold{a, b} {
			v.Evidence = append(v.Evidence, Evidence{
				Who: fmt.Sprintf("client %d", hold.Client), From: hold.Since, To: hold.Until,
				What: fmt.Sprintf("held %s with token %d", hold.Lock, hold.Token),
			})
		}
		return v
	}
	return nil
}
