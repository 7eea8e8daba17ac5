package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// MaxAddresses limits the number of addresses probed in one round.
const MaxAddresses = 256

// Address is a possible peer URL. ServerName, if set, replaces the URL's host in certificate
// verification.
type Address struct {
	URL        string
	ServerName string
}

// Source discovers peer addresses.
type Source interface {
	// Lookup returns the current addresses, which can change between calls. It is safe for
	// concurrent use.
	Lookup(ctx context.Context) ([]Address, error)
	// String returns the source in the format of --discover.
	String() string
}

// Resolver is the subset of net.Resolver that a Source uses.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Defaults holds the scheme (http or https) and port for addresses that lack them.
type Defaults struct {
	Scheme, Port string
}

// ParseSource parses dns:NAME, dns:NAME:PORT, dns-srv:NAME or a comma-separated list of peer
// addresses, each a URL, host:port or host.
func ParseSource(text string, d Defaults, r Resolver) (Source, error) {
	kind, name, _ := strings.Cut(text, ":")
	switch {
	case strings.TrimSpace(text) == "":
		return nil,
			errors.New("empty value: expected dns:NAME, dns-srv:NAME or a list of peer addresses")
	case kind == "dns":
		host, port, err := splitHostPort(name, d.Port)
		if err != nil || host == "" {
			return nil, fmt.Errorf("%q: expected dns:NAME or dns:NAME:PORT", text)
		}
		return &hostSource{host, Defaults{d.Scheme, port}, r}, nil
	case kind == "dns-srv":
		if name == "" || strings.ContainsAny(name, ":/,") {
			return nil, fmt.Errorf("%q: expected dns-srv:NAME", text)
		}
		return &srvSource{name, d.Scheme, r}, nil
	}
	return parseList(text, d)
}

func splitHostPort(text, port string) (string, string, error) {
	if host, ok := strings.CutSuffix(text, ":"+port); ok && strings.Contains(host, ":") &&
		net.ParseIP(host) != nil {
		// "::1:2380" is a valid IPv6 address, but was probably meant as host and port.
		return "", "", errors.New("an IPv6 address with a port must be in brackets")
	}
	if strings.Contains(text, ":") && net.ParseIP(text) == nil {
		host, given, err := net.SplitHostPort(text)
		if err != nil {
			return "", "", err
		}
		if n, err := strconv.Atoi(given); err != nil || n < 1 || n > 65535 {
			return "", "", fmt.Errorf("invalid port %q: expected a number from 1 to 65535", given)
		}
		return host, given, nil
	}
	if strings.ContainsAny(text, "/,= ") {
		return "", "", fmt.Errorf("%q is not a valid host", text)
	}
	return text, port, nil
}

// list is a static Source.
type list []Address

func parseList(text string, d Defaults) (Source, error) {
	var out list
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		if !strings.Contains(part, "://") {
			host, port, err := splitHostPort(part, d.Port)
			if err != nil || host == "" {
				return nil, fmt.Errorf("%q: expected http://host:port, host:port or host%s", part,
					netutil.AddressHint(part))
			}
			part = d.Scheme + "://" + net.JoinHostPort(host, port)
		}
		u, err := url.Parse(part)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" ||
			u.Hostname() == "" || u.Path != "" || u.RawQuery != "" || u.User != nil {
			return nil, fmt.Errorf("%q: expected http://host:port, host:port or host%s", part,
				netutil.AddressHint(part))
		}
		out = append(out, Address{URL: part})
	}
	if len(out) > MaxAddresses {
		return nil, fmt.Errorf("too many addresses: got %d, at most %d are allowed", len(out),
			MaxAddresses)
	}
	return out, nil
}

// Lookup implements Source.
func (l list) Lookup(context.Context) ([]Address, error) { return l, nil }

func (l list) String() string {
	var parts []string
	for _, a := range l {
		parts = append(parts, a.URL)
	}
	return strings.Join(parts, ",")
}

// hostSource returns all addresses of one DNS name, such as a Kubernetes headless service.
type hostSource struct {
	host     string
	defaults Defaults
	resolver Resolver
}

// Lookup implements Source.
func (s *hostSource) Lookup(ctx context.Context) ([]Address, error) {
	ips, err := s.resolver.LookupHost(ctx, s.host)
	if err != nil {
		return nil, fmt.Errorf("look up the addresses of %s: %w", s.host, err)
	}
	var out []Address
	for _, ip := range ips {
		out = append(out, Address{
			URL:        s.defaults.Scheme + "://" + net.JoinHostPort(ip, s.defaults.Port),
			ServerName: s.host,
		})
	}
	return out[:min(len(out), MaxAddresses)], nil
}

func (s *hostSource) String() string { return "dns:" + s.host + ":" + s.defaults.Port }

// srvSource returns the targets of SRV records. It looks up the name itself if it starts with an
// underscore, and otherwise etcd's service names in that domain.
type srvSource struct {
	name, scheme string
	resolver     Resolver
}

// The SRV service names that etcd uses for peers.
const (
	serviceTLS   = "etcd-server-ssl"
	servicePlain = "etcd-server"
)

// Lookup implements Source.
func (s *srvSource) Lookup(ctx context.Context) ([]Address, error) {
	if strings.HasPrefix(s.name, "_") {
		_, records, err := s.resolver.LookupSRV(ctx, "", "", s.name)
		return addressesOf(s.scheme, records), wrapSRV(s.name, err)
	}
	_, secure, err1 := s.resolver.LookupSRV(ctx, serviceTLS, "tcp", s.name)
	_, plain, err2 := s.resolver.LookupSRV(ctx, servicePlain, "tcp", s.name)
	out := slices.Concat(addressesOf("https", secure), addressesOf("http", plain))
	if len(out) == 0 {
		return nil, errors.Join(wrapSRV("_"+serviceTLS+"._tcp."+s.name, err1),
			wrapSRV("_"+servicePlain+"._tcp."+s.name, err2))
	}
	return out[:min(len(out), MaxAddresses)], nil
}

func (s *srvSource) String() string { return "dns-srv:" + s.name }

func wrapSRV(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("look up the SRV records of %s: %w", name, err)
}

func addressesOf(scheme string, records []*net.SRV) []Address {
	var out []Address
	for _, r := range records {
		host := strings.TrimSuffix(r.Target, ".")
		out = append(out, Address{
			URL: scheme + "://" + net.JoinHostPort(host, strconv.Itoa(int(r.Port))),
		})
	}
	return out
}
