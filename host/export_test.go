package host

import (
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
)

// SkewClock shifts the member's system clock.
func (m *Member) SkewClock(by time.Duration) { m.clock.SetSkew(by) }

// CallSite is session.CallSite.
var CallSite = session.CallSite
