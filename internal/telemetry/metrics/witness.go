package metrics

import "github.com/kvorum/kvorum/internal/raft/witnessctl"

// collectWitness emits the metrics of the witness, if the cluster has or requests one.
func collectWitness(s sender, w *witnessctl.Status) {
	if w == nil {
		return
	}
	for _, m := range w.Metrics() {
		if m.Counter {
			s.counter(m.Name, m.Help, uint64(m.Value))
		} else {
			s.gauge(m.Name, m.Help, m.Value)
		}
	}
}
