package client

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// security records whether an endpoint's scheme requires TLS.
type security int

const (
	// unspecified is for host:port endpoints, which use TLS if Config.TLS is set.
	unspecified security = iota
	plain
	secure
)

// target is a parsed endpoint.
type target struct {
	network, address string // arguments for net.Dial
	security         security
}

// tls reports whether a client configured with cfg uses TLS for t.
func (t target) tls(cfg Config) bool { return t.security != plain && cfg.TLS != nil }

// ParseEndpoint validates an endpoint and returns its "host:port" or Unix socket path. The accepted
// forms are host:port, http://host:port, https://host:port, unix://path and unixs://path. The https
// and unixs schemes use TLS. The error for any other input is a single line.
func ParseEndpoint(endpoint string) (string, error) {
	t, err := parseTarget(endpoint)
	return t.address, err
}

func parseTarget(endpoint string) (target, error) {
	scheme, rest, found := strings.Cut(endpoint, "://")
	if !found {
		return target{"tcp", endpoint, unspecified}, checkAddress(endpoint, endpoint)
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return target{}, fmt.Errorf("invalid endpoint %q: expected http://host:port%s", endpoint,
			netutil.AddressHint(endpoint))
	}
	t := target{"tcp", u.Host, plain}
	if scheme == "https" || scheme == "unixs" {
		t.security = secure
	}
	switch scheme {
	case "unix", "unixs":
		t.network, t.address = "unix", rest
		if rest == "" {
			return target{}, fmt.Errorf("invalid endpoint %q: expected %s://path/to/socket",
				endpoint, scheme)
		}
		return t, nil
	case "http", "https":
		if u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.User != nil {
			return target{}, fmt.Errorf("invalid endpoint %q: expected %s://host:port without a "+
				"path, query or user name",
				endpoint, scheme)
		}
		if err := checkAddress(endpoint, u.Host); err != nil {
			return target{}, err
		}
		return t, nil
	}
	return target{},
		fmt.Errorf("invalid endpoint %q: scheme %q is not supported; use http://host:port, "+
			"https://host:port or unix://path", endpoint, scheme)
}

func checkAddress(endpoint, hostPort string) error {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil || host == "" || strings.Contains(host, "/") {
		return fmt.Errorf("invalid endpoint %q: expected host:port or http://host:port%s", endpoint,
			netutil.AddressHint(endpoint))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("invalid endpoint %q: port %q is not a number from 1 to 65535", endpoint,
			port)
	}
	return nil
}
