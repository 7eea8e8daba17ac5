package metrics

import "github.com/kvorum/kvorum/internal/member/admission"

// collectMemory emits the metrics of the memory budget.
func (c *memberCollector) collectMemory(s sender) {
	a := c.member.Admission
	used, components := a.MemoryUse()
	n, b := a.Stats(), a.Budgets
	s.gauge("kvorum_memory_budget_bytes", "Memory budget in bytes, or 0 if there is none.",
		float64(a.Limits().TotalBytes))
	s.gauge("kvorum_memory_used_bytes",
		"Memory in use in bytes, not counting garbage and the executable.", float64(used))
	s.gauge("kvorum_memory_write_limit_bytes",
		"Value of kvorum_memory_used_bytes at which writes are rejected, or 0 without a budget.",
		float64(admission.Rejecting.Threshold(a.Limits())))
	for _, part := range components {
		s.gauge("kvorum_memory_component_bytes", "Memory in use by a component, in bytes.",
			float64(part.Bytes), "component", part.Name)
	}
	s.gauge("kvorum_memory_pressure",
		"Stage of memory pressure: 0 normal, 1 shrinking caches, 2 delaying writes, "+
			"3 rejecting writes.", float64(a.Pressure()))
	s.counter("kvorum_memory_delayed_writes_total",
		"Number of writes delayed by memory pressure.", n.DelayedWrites)
	s.counter("kvorum_memory_rejected_writes_total",
		"Number of writes rejected because the memory budget was exceeded.", n.RejectedWrites)
	s.gauge("kvorum_streams_open", "Number of streams and HTTP/2 requests being served.",
		float64(n.Streams.Used))
	s.gauge("kvorum_streams_limit", "Limit of kvorum_streams_open.", float64(n.Streams.Limit))
	for _, pool := range []struct {
		name      string
		shortages uint64
	}{
		{"streams", n.Streams.Refused}, {"responses", b.Responses.Shortages()},
		{"leases", n.RefusedLeases}, {"watchers", n.Watchers.Refused},
		{"requests", b.Requests.Shortages() + b.Bodies.Shortages()},
	} {
		s.counter("kvorum_pool_shortages_total",
			"Number of times that a request waited or was refused for lack of a shared resource.",
			pool.shortages, "pool", pool.name)
	}
}
