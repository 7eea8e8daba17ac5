package health

import "time"

// StallLimit is how long a write may be pending before it counts as hanging. Clients have timed out
// by then.
const StallLimit = 5 * time.Second

// nearlyFull is the fraction of a limit above which its use needs attention.
const nearlyFull = 0.8

// IsNearlyFull reports whether the use of a resource needs attention. A limit must be positive to
// apply.
func IsNearlyFull(used, limit int64) bool {
	return limit > 0 && float64(used) > nearlyFull*float64(limit)
}
