package host

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
)

// SkewClock shifts the member's system clock.
func (m *Member) SkewClock(by time.Duration) { m.clock.Cluster.SetSkew(by) }

// MarkForPromotion sets Peer.Promote even on a voter, as Promote did in earlier releases.
func (m *Member) MarkForPromotion(ctx context.Context) error {
	return m.membership.Move(ctx, func(*hoststate.MemberTable) []hoststate.Peer {
		p := m.self()
		p.Promote = true
		return []hoststate.Peer{p}
	})
}

// AtLevel returns cfg for a member that supports only the given feature level.
func AtLevel(level uint64, cfg Config) Config {
	cfg.test.missingLevels = hoststate.FeatureLevel - level
	return cfg
}

// OpenAs opens a member as Run does in the named program.
var OpenAs = openAs
