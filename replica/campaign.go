package replica

import (
	"context"

	"github.com/kvorum/kvorum/replica/core"
)

// Campaign starts a pre-vote now instead of at the next election timeout, unless the member knows
// a leader. It does not wait for the result. Members that still follow a leader ignore the request.
func (m *Member) Campaign(ctx context.Context) error {
	return m.do(ctx, func(c *core.Core) []core.Event {
		if c.Status().Leader != 0 {
			return nil
		}
		return []core.Event{core.Campaign{}}
	})
}
