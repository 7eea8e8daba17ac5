package metrics

import (
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member/monitor"
)

// autopilot sends the metrics of autopilot.
func (s sender) autopilot(n *monitor.Measurements) {
	for _, kind := range command.ActionKinds {
		s.counter("kvorum_autopilot_actions_total", "Number of autopilot's actions in the cluster.",
			n.AutopilotActions[kind], "action", string(kind))
	}
	s.gauge("kvorum_autopilot_blocked_repairs",
		"Number of members that have lost their data and that autopilot cannot replace now.",
		float64(n.BlockedRepairs))
}
