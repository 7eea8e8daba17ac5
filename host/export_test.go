package host

import "time"

// SkewClock shifts the member's system clock.
func (m *Member) SkewClock(by time.Duration) { m.clock.skew.Store(int64(by)) }

// CallSite is callSite.
var CallSite = callSite
