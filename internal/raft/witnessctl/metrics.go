package witnessctl

// Metric is one Prometheus sample.
type Metric struct {
	Name, Help string
	Counter    bool
	Value      float64
}

// Metrics returns the status as metrics, which have the same names in the server and in package
// host.
func (s Status) Metrics() []Metric {
	flag := func(name, help string, set bool) Metric {
		m := Metric{Name: name, Help: help}
		if set {
			m.Value = 1
		}
		return m
	}
	return []Metric{
		flag("kvorum_witness_voting", "1 if the witness is part of the Raft configuration.",
			s.ID != 0),
		flag("kvorum_witness_failing",
			"1 if this member cannot read or write the witness, or it is still pending.",
			s.Problem != ""),
		flag("kvorum_witness_engaged",
			"1 if the leader commits writes with the witness's vote in place of a member's.",
			s.Engaged),
		flag("kvorum_witness_single_copy", "1 if acknowledged writes are on one disk only.",
			s.SingleCopy),
		flag("kvorum_witness_blocked",
			"1 if this member has no leader and cannot lead because it may have missed writes.",
			s.Blocked),
		{"kvorum_witness_reads_total", "Number of reads of the witness record.", true,
			float64(s.Loads)},
		{"kvorum_witness_writes_total", "Number of writes of the witness record.", true,
			float64(s.Swaps)},
		{"kvorum_witness_failures_total", "Number of failed accesses to the witness record.",
			true, float64(s.Failures)},
	}
}
