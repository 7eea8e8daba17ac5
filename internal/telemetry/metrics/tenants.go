package metrics

// collectTenants sends the metrics of fair scheduling and of the audit log.
func (c *memberCollector) collectTenants(s sender) {
	n := c.member.Admission.Stats()
	s.counter("kvorum_throttled_requests_total",
		"Number of requests that fair scheduling or a rate limit delayed.", n.Delayed)
	s.counter("kvorum_throttled_rejections_total",
		"Number of requests that fair scheduling or a rate limit rejected.", n.Rejected)
	s.gauge("kvorum_throttled_queue_length",
		"Number of requests that fair scheduling or a rate limit is delaying.", float64(n.Queued))
	s.gauge("kvorum_fair_share_cost_per_second",
		"Cost per second to which heavy clients are limited, or 0 if there is no overload.",
		n.Share)
	log := c.member.Auth.Audit.Stats()
	s.counter("kvorum_audit_log_written_total", "Number of records written to the audit log.",
		log.Written)
	s.counter("kvorum_audit_log_dropped_total",
		"Number of audit events dropped because the buffer was full.", log.Dropped)
	s.counter("kvorum_audit_log_errors_total",
		"Number of failed writes and syncs of the audit log.", log.Errors)
	s.gauge("kvorum_audit_log_buffered_bytes",
		"Size of the audit records that have not been written yet, in bytes.",
		float64(log.BufferedBytes))
	s.gauge("kvorum_audit_log_failing",
		"1 if the last write to the audit log failed or has stalled, 0 otherwise.",
		boolValue(log.Failing))
}
