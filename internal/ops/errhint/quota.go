package errhint

import (
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/progname"
)

const quotaHint = "delete keys under the prefix, or raise its limit with kvorum quota update " +
	"(kvorum quota list shows the quotas whose prefix you may read)"

// The two remedies for a full database. The one that discards nothing always comes first.
const (
	raiseQuota = "raise --quota-backend-bytes " +
		"(kvorum cluster update raises a logical cluster's quota)"
	compact = "run kvorum compact REVISION (\"kvorum du\" shows the revision and the largest " +
		"prefixes; " + health.CompactionRisk + ")"
)

const historyHint = raiseQuota + ", or " + compact

// forQuota returns the description of the prefix quota that rejected a write, and the remedy. It
// returns "" for any other status.
func forQuota(s *status.Status) string {
	for _, detail := range s.Details() {
		if f, ok := detail.(*errdetails.QuotaFailure); ok && len(f.Violations) > 0 {
			hint := quotaHint
			if f.Violations[0].Subject == "history" {
				hint = historyHint
			}
			return ": " + f.Violations[0].Description + ": " + progname.Adapt(hint)
		}
	}
	return ""
}
