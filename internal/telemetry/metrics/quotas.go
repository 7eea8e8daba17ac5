package metrics

import (
	"strconv"

	"github.com/kvorum/kvorum/internal/member/monitor"
)

// quotas sends the limits and the usage of the prefix quotas. Metrics require no credentials, so
// the prefixes are left out while authentication is enabled.
func (s sender) quotas(n *monitor.Measurements) {
	for _, q := range n.Quotas {
		prefix := ""
		if !n.AuthEnabled {
			quoted := strconv.Quote(q.Prefix) // a label must be valid UTF-8
			prefix = quoted[1 : len(quoted)-1]
		}
		labels := []string{"id", strconv.FormatInt(q.ID, 10), "prefix", prefix}
		s.gauge("kvorum_quota_keys", "Number of keys under the prefix of a quota.", float64(q.Keys),
			labels...)
		s.gauge("kvorum_quota_bytes", "Size of the keys and values under the prefix of a quota.",
			float64(q.Bytes), labels...)
		if q.MaxKeys > 0 {
			s.gauge("kvorum_quota_max_keys", "Limit on kvorum_quota_keys.", float64(q.MaxKeys),
				labels...)
		}
		if q.MaxBytes > 0 {
			s.gauge("kvorum_quota_max_bytes", "Limit on kvorum_quota_bytes.", float64(q.MaxBytes),
				labels...)
		}
		s.counter("kvorum_quota_rejections_total", "Number of writes that a quota rejected.",
			q.Rejected, labels...)
	}
}
