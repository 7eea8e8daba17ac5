package netutil

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// AnyOrigin is the entry of a list of origins or host names that allows all of them.
const AnyOrigin = "*"

// defaultPorts are the ports that browsers leave out of an origin.
var defaultPorts = map[string]uint64{"http": 80, "https": 443}

// ParseOrigin returns an origin in the form that browsers send in the Origin header (RFC 6454,
// section 6.2): in lower case, without a default port and without a trailing slash.
func ParseOrigin(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme == "" || !validHost(u.Hostname()) || u.User != nil ||
		u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" {
		return "", fmt.Errorf("%q is not an origin: use scheme://host or scheme://host:port, "+
			"without a path or wildcard, for example https://app.example.com", text)
	}
	host := strings.ToLower(u.Hostname())
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil {
			return "", fmt.Errorf("%q has an invalid port: use a number up to 65535", text)
		}
		if usual, ok := defaultPorts[u.Scheme]; !ok || port != usual {
			host += ":" + strconv.FormatUint(port, 10)
		}
	}
	return u.Scheme + "://" + host, nil
}

// validHost reports whether a browser can send host: an IP address or an ASCII name.
func validHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Zone() == ""
	}
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
	return host != "" && strings.Trim(host, letters) == ""
}

// ParseOrigins reads a comma-separated list of origins, which may include AnyOrigin.
func ParseOrigins(text string) ([]string, error) {
	var origins []string
	for _, entry := range SplitAddress(text) {
		origin, err := ParseOrigin(entry)
		if err != nil && entry != AnyOrigin {
			return nil, err
		}
		origins = append(origins, cmp.Or(origin, AnyOrigin))
	}
	return origins, nil
}

// same reports whether two texts are valid and name the same origin.
func same(a, b string) bool {
	a, errA := ParseOrigin(a)
	b, errB := ParseOrigin(b)
	return errA == nil && errB == nil && a == b
}

// hostname returns the host of a URL in lower case, or "" if the URL is invalid.
func hostname(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
}

// isLoopback reports whether a host always refers to the machine that uses it.
func isLoopback(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback() || ip.IsUnspecified()
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}
