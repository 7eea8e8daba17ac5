package memberops

import (
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// AuditLine names the responding members that may not write an audit log although another member
// does. It returns "" if there are none.
func (r *Assessment) AuditLine() string {
	others := r.Own().Texts(health.Unaudited)
	if others == nil {
		return ""
	}
	return "Warning: no audit log on " + strings.Join(others, ", ") + ". A member records only " +
		"the requests that it receives, so start every member with --audit-log."
}
