package node

import (
	"log/slog"

	"github.com/kvorum/kvorum/internal/lifecycle"
)

// decideCorrupt implements member.Hooks.DecideCorrupt. Corruption of the database shows only while
// the member is being opened, which is after its first startup plan.
func decideCorrupt(log *slog.Logger) func(cause error, hasPeers bool) error {
	return func(cause error, hasPeers bool) error {
		plan := lifecycle.Decide(lifecycle.Facts{
			Disk: lifecycle.Disk{State: lifecycle.Repairable, Err: cause}, Alone: !hasPeers,
		})
		if plan.Err == nil {
			plan.Log(log)
		}
		return plan.Err
	}
}
