package admincmd

import (
	"bytes"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

// This file decides which imports need a confirmation. A file that is cut off, or that has an unset
// variable of a template, is often still valid YAML. It then takes access away, or widens it.

const cutOffWarning = "The file may be cut off, because its last line has no newline."

// warningFor returns all steps and the reasons to confirm them, or "" if there is none.
func warningFor(steps []policyStep, cluster, file policy) string {
	var reasons []string
	if file.endsInValue && len(steps) > 0 {
		reasons = append(reasons, cutOffWarning)
	}
	if slices.ContainsFunc(steps, policyStep.takesAway) {
		reasons = append(reasons, "The import takes away a user, a role, access or a limit.")
	}
	if slices.ContainsFunc(steps, func(s policyStep) bool { return s.coversAll(cluster, file) }) {
		reasons = append(reasons, "The import gives access to all keys, or limits all of them.")
	}
	if len(reasons) == 0 {
		return ""
	}
	var lines []string
	for _, s := range steps {
		lines = append(lines, s.String())
	}
	return strings.Join(append(lines, reasons...), "\n")
}

// endsInValue reports whether more text could have continued the last value of a YAML file. The
// zero bytes are those of UTF-16.
func endsInValue(data []byte) bool {
	data = bytes.TrimRight(data, " \t\x00")
	return len(data) > 0 && !strings.Contains("\n\r}]\"'", string(data[len(data)-1:]))
}

// takesAway reports whether a step deletes something, revokes access, or lowers or removes a limit.
func (s policyStep) takesAway() bool {
	switch s.action {
	case addUser, addRole, grantRole:
		return false
	case grantPermission:
		return s.oldAccess&^s.permission.access != 0
	case setQuota:
		isLowered := s.oldLimits != limits{} && s.limits.lower(s.oldLimits) != s.oldLimits
		isRemoved := (s.limits.keys == 0 && s.oldLimits.keys > 0) ||
			(s.limits.bytes == 0 && s.oldLimits.bytes > 0)
		return isLowered || isRemoved
	default:
		return true
	}
}

// coversAll reports whether a step grants access to all keys, or sets a quota for them.
func (s policyStep) coversAll(cluster, file policy) bool {
	switch s.action {
	case grantPermission:
		return s.permission.access&^s.oldAccess != 0 && s.permission.isAll()
	case grantRole:
		role, inFile := file.roles[s.role]
		if !inFile {
			role = cluster.roles[s.role]
		}
		return s.role == auth.Root || slices.ContainsFunc(role, permission.isAll)
	case setQuota:
		return s.prefix == "" || s.prefix == "/"
	default:
		return false
	}
}

// isAll includes the prefix "/", which is what "/$TEAM" becomes, and all keys of most clusters.
func (r keyRange) isAll() bool {
	return kvtext.IsAllKeys([]byte(r.key), []byte(r.end)) || r == keyRange{"/", "0"}
}
