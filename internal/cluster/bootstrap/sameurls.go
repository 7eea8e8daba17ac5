package bootstrap

import (
	"context"
	"net"
	"net/url"
	"slices"
	"time"
)

// resolveTimeout limits the DNS lookups of one comparison. Each takes 5 s for every name server
// that is down.
const resolveTimeout = 30 * time.Second

// SameURLs reports whether two lists of peer URLs identify the same endpoints. As in etcd,
// a host name matches the addresses to which it resolves. Equal lists need no DNS lookup.
func SameURLs(ctx context.Context, r Resolver, a, b []string) bool {
	if len(a) != len(b) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	rest := slices.Clone(b)
	for _, u := range a {
		i := slices.Index(rest, u)
		if i < 0 {
			i = slices.IndexFunc(rest, func(v string) bool { return sameEndpoint(ctx, r, u, v) })
		}
		if i < 0 {
			return false
		}
		rest = slices.Delete(rest, i, i+1)
	}
	return true
}

func sameEndpoint(ctx context.Context, r Resolver, a, b string) bool {
	u, errU := url.Parse(a)
	v, errV := url.Parse(b)
	if errU != nil || errV != nil || u.Scheme != v.Scheme || u.Port() != v.Port() ||
		u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	others := resolveHost(ctx, r, v.Hostname())
	return slices.ContainsFunc(resolveHost(ctx, r, u.Hostname()), func(address string) bool {
		return slices.Contains(others, address)
	})
}

// resolveHost returns the IP addresses of host, or none if the lookup fails. A URL with such a host
// then matches only an identical URL.
func resolveHost(ctx context.Context, r Resolver, host string) []string {
	if ip := net.ParseIP(host); ip != nil {
		return []string{ip.String()}
	}
	addresses, _ := r.LookupHost(ctx, host)
	return addresses
}
