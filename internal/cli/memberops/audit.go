package memberops

import (
	"cmp"
	"strings"
)

// AuditLine names the responding members that may not write an audit log although another member
// does. It returns "" if there are none.
func AuditLine(rows []Status) string {
	var others []string
	anyAudited := false
	for _, row := range rows {
		switch name := Name(cmp.Or(row.Name, row.ID)); {
		case row.Role == "unknown":
		case row.Audited == nil:
			others = append(others, name+" (not reported by its version)")
		case *row.Audited:
			anyAudited = true
		default:
			others = append(others, name)
		}
	}
	if !anyAudited || len(others) == 0 {
		return ""
	}
	return "Warning: no audit log on " + strings.Join(others, ", ") + ". A member records only " +
		"the requests that it receives, so start every member with --audit-log."
}
