package netutil

import (
	"net/netip"
	"strconv"
	"strings"
)

// AddressHint returns a suffix, starting with ": ", for the error about an invalid address if that
// address is IPv6 without brackets. Otherwise it returns "".
func AddressHint(text string) string {
	if right := bracketed(text); right != "" {
		return ": an IPv6 address must be in brackets: " + right
	}
	_, rest, _ := strings.Cut(text, "[")
	if inside, _, closed := strings.Cut(rest, "]"); closed && !strings.Contains(inside, ":") {
		return ": only an IPv6 address may be in brackets"
	}
	return ""
}

// bracketed returns text with brackets around its IPv6 address, or "" if it has no unbracketed IPv6
// address.
func bracketed(text string) string {
	scheme, rest, found := strings.Cut(text, "://")
	if !found {
		scheme, rest = "", text
	} else {
		scheme += "://"
	}
	rest, _, _ = strings.Cut(rest, "/")
	// Treat the part after the last colon as the port if possible, as in ::1:2379.
	if i := strings.LastIndexByte(rest, ':'); i > 0 && isIPv6(rest[:i]) {
		if _, err := strconv.ParseUint(rest[i+1:], 10, 16); err == nil {
			return scheme + "[" + rest[:i] + "]:" + rest[i+1:]
		}
	}
	if isIPv6(rest) {
		return scheme + "[" + rest + "]:PORT"
	}
	return ""
}

func isIPv6(text string) bool {
	ip, err := netip.ParseAddr(text)
	return err == nil && ip.Is6()
}
