package netutil

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxURLs limits the number of URLs in one flag.
	MaxURLs = 64
	// MaxMembers limits the number of members in --initial-cluster.
	MaxMembers = 63
)

// ParseURLs parses a list of listen or advertise URLs as etcd does: http and https with host:port
// and no path, or unix and unixs with a path. The result is sorted as in etcd and has no
// duplicates.
func ParseURLs(text string) ([]*url.URL, error) {
	var out []*url.URL
	for part := range strings.SplitSeq(text, ",") {
		u, err := parseURL(strings.TrimSpace(part))
		if err != nil {
			return nil, err
		}
		out = append(out, u)
	}
	slices.SortFunc(out, func(a, b *url.URL) int { return strings.Compare(a.String(), b.String()) })
	out = slices.CompactFunc(out, func(a, b *url.URL) bool { return a.String() == b.String() })
	if len(out) > MaxURLs {
		return nil, fmt.Errorf("too many URLs: got %d, at most %d are allowed", len(out), MaxURLs)
	}
	return out, nil
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%q: expected http://host:port%s", text, AddressHint(text))
	}
	switch u.Scheme {
	case "http", "https":
		return u, checkHostURL(u, text)
	case "unix", "unixs":
		// url.Parse drops a final "#" without a trace, which would name another socket.
		if SocketPath(u) == "" || u.RawQuery != "" || strings.Contains(text, "#") || u.User != nil {
			return nil, fmt.Errorf("%q: expected %s://path/of/socket", text, u.Scheme)
		}
		return u, nil
	}
	if u.Host == "" {
		return nil, fmt.Errorf("%q: expected http://host:port", text)
	}
	return nil, fmt.Errorf("%q: unsupported scheme %q, expected http, https, unix or unixs", text,
		u.Scheme)
}

func checkHostURL(u *url.URL, text string) error {
	want := u.Scheme + "://host:port"
	if u.Host == "" {
		return fmt.Errorf("%q: expected %s", text, want)
	}
	if u.Path != "" || u.RawQuery != "" || u.User != nil || u.Fragment != "" {
		return fmt.Errorf("%q: expected %s without a path, query or user name", text, want)
	}
	if _, port, err := net.SplitHostPort(u.Host); err != nil || !validPort(port) {
		return fmt.Errorf("%q: expected %s with a port from 0 to 65535%s", text, want,
			AddressHint(text))
	}
	return nil
}

// validPort accepts only numeric ports, because service names depend on the machine.
func validPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil && len(text) <= len("65535")
}

// URLStrings converts URLs to strings. The result is never nil, so that logs and JSON show an empty
// list as [].
func URLStrings(urls []*url.URL) []string {
	out := []string{}
	for _, u := range urls {
		out = append(out, u.String())
	}
	return out
}

// SocketPath returns the path of a unix or unixs URL, including the part in the host position:
// unix://localhost:5/x has the path "localhost:5/x".
func SocketPath(u *url.URL) string {
	return cmp.Or(u.Opaque, u.Host+u.Path)
}

// IsLocal reports whether a listen URL is reachable only from this machine.
func IsLocal(u *url.URL) bool {
	return IsSocket(u) || u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}

// Secure reports whether a URL uses TLS.
func Secure(u *url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// IsSocket reports whether a URL is a Unix socket.
func IsSocket(u *url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

// ParseCluster parses --initial-cluster: name=url,name=url. A name can be repeated with further
// URLs. Each member's URLs are sorted.
func ParseCluster(text string) (map[string][]string, error) {
	members := make(map[string][]string)
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, peer, found := strings.Cut(part, "=")
		if !found || name == "" {
			return nil, fmt.Errorf("%q: expected name=http://host:port", part)
		}
		u, err := parseURL(strings.TrimSpace(peer))
		if err != nil {
			return nil, err
		}
		members[name] = append(members[name], u.String())
	}
	if len(members) > MaxMembers {
		return nil, fmt.Errorf("too many members: got %d, at most %d are allowed", len(members),
			MaxMembers)
	}
	for name, urls := range members {
		slices.Sort(urls)
		members[name] = slices.Compact(urls)
		if len(members[name]) > MaxURLs {
			return nil, fmt.Errorf("member %q has too many URLs: got %d, at most %d are allowed",
				name,
				len(members[name]), MaxURLs)
		}
	}
	return members, nil
}
