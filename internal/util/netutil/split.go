package netutil

import "strings"

// SplitAddress splits a comma-separated list, trimming spaces and dropping empty elements.
func SplitAddress(text string) []string {
	var out []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			out = append(out, part)
		}
	}
	return out
}
