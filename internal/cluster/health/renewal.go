package health

import (
	"slices"
	"strings"
)

// AddRenewal gives the findings about certificates the command that renews those of a directory
// from "kvorum init". Only the administrator's machine knows that directory. If dir is "", it does
// nothing.
func (all Findings) AddRenewal(dir string) {
	for i := range all {
		f := &all[i]
		isCA := strings.Contains(f.detail, "ca.crt, ") // --renew keeps the CAs
		if dir != "" && f.has(renewable) && !isCA {
			f.setCommands([]Command{{Args: []string{"kvorum", "init", dir, "--renew"}}})
		}
	}
}

// firstOfEachExpiry moves one finding for each expiry time to the front, and returns their number.
// Certificates that were issued together, such as three for each member, need only one renewal.
func (all Findings) firstOfEachExpiry() (_ Findings, distinct int) {
	var first, rest Findings
	var seen []string
	for _, f := range all {
		_, expiry, _ := strings.Cut(f.Message, ", valid until ")
		if slices.Contains(seen, expiry) {
			rest = append(rest, f)
		} else {
			first, seen = append(first, f), append(seen, expiry)
		}
	}
	return append(first, rest...), len(first)
}
