package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// SRVCluster implements --discovery-srv.
type SRVCluster struct {
	Domain string
	// ServiceName, if not empty, is appended to the SRV service name after a dash
	// (--discovery-srv-name).
	ServiceName string
	// Name and PeerURLs describe this member.
	Name     string
	PeerURLs []string
	Resolver Resolver
}

// errUnresolved is returned for an SRV record whose target does not resolve. Skipping the record
// would make this member bootstrap a smaller cluster than the members that can resolve it.
var errUnresolved = errors.New("every SRV target must resolve: restart this member when DNS has " +
	"the address, or remove the record")

// An SRV lookup that the DNS server fails is tried srvAttempts times.
const srvAttempts, srvRetryDelay = 3, 500 * time.Millisecond

// Find returns the members listed in the domain's SRV records, as etcd reads them. This member is
// the one whose address matches PeerURLs. The others are named after their addresses, because SRV
// records carry no names. Find fails if there are no records, if none matches this member, or if a
// target does not resolve (etcd skips such records). A member that has both a plain and a TLS
// record counts once if that is certain; etcd always counts it twice.
//
// Find also fails if DNS cannot provide the records for a scheme that this member uses. For the
// other scheme, it only logs a warning, because a DNS server without a working upstream server
// fails every query for a name that it does not have.
func (c SRVCluster) Find(ctx context.Context, log *slog.Logger) (SRVMembers, error) {
	suffix := ""
	if c.ServiceName != "" {
		suffix = "-" + c.ServiceName
	}
	own, err := c.ownAddresses(ctx)
	if err != nil {
		return SRVMembers{}, err
	}
	var found []srvRecord
	var failed []error
	for _, s := range []struct{ scheme, service string }{
		{"https", serviceTLS + suffix}, {"http", servicePlain + suffix},
	} {
		records, err := c.lookUp(ctx, s.service)
		unknown := isLookupFailure(err)
		if err == nil {
			var usable []srvRecord
			usable, err = c.resolveRecords(ctx, s.scheme, records, own)
			found = append(found, usable...)
		}
		if err != nil {
			err = fmt.Errorf("SRV records _%s._tcp.%s: %w", s.service, c.Domain, err)
			failed = append(failed, err)
		}
		switch usesScheme := slices.Contains(slices.Collect(maps.Values(own)), s.scheme); {
		case errors.Is(err, errUnresolved):
			return SRVMembers{}, err
		case unknown && usesScheme:
			return SRVMembers{}, fmt.Errorf("%w: restart this member when DNS works", err)
		case unknown:
			log.Warn("failed to look up SRV records; assuming that no member uses their scheme",
				"scheme", s.scheme, "error", err)
		}
	}
	result := groupRecords(found, c.Name)
	switch {
	case len(result.Members) == 0:
		return SRVMembers{}, errors.Join(failed...)
	case result.Members[c.Name] == nil:
		return SRVMembers{},
			fmt.Errorf("cannot find local etcd member %q in SRV records: add a record in %s for "+
				"one of its addresses, or correct --initial-advertise-peer-urls", c.Name, c.Domain)
	}
	if len(result.doubtful) > 0 {
		log.Warn("SRV records may count a member twice; publish only one record for each member",
			"peer-urls", result.doubtful)
	}
	return result, nil
}

// lookUp returns the SRV records of a service.
func (c SRVCluster) lookUp(ctx context.Context, service string) ([]*net.SRV, error) {
	for attempt := 1; ; attempt++ {
		_, records, err := c.Resolver.LookupSRV(ctx, service, "tcp", c.Domain)
		// A timeout includes the resolver's own retries, and more would use up the time of ctx.
		dnsErr, _ := errors.AsType[*net.DNSError](err)
		timedOut := dnsErr != nil && dnsErr.IsTimeout
		if !isLookupFailure(err) || timedOut || attempt == srvAttempts ||
			!wait.For(ctx, srvRetryDelay) {
			return records, err
		}
	}
}

// isLookupFailure reports whether err leaves it unknown whether there are records.
func isLookupFailure(err error) bool {
	dnsErr, _ := errors.AsType[*net.DNSError](err)
	return err != nil && (dnsErr == nil || !dnsErr.IsNotFound)
}

// ownAddresses resolves this member's peer URLs and returns a map from "ip:port" to URL scheme.
func (c SRVCluster) ownAddresses(ctx context.Context) (map[string]string, error) {
	own := make(map[string]string)
	for _, text := range c.PeerURLs {
		u, err := url.Parse(text)
		if err != nil {
			return nil, err
		}
		addresses, err := c.resolve(ctx, u.Hostname(), u.Port())
		if err != nil {
			return nil, fmt.Errorf("resolve this member's peer URL %s: %w", text, err)
		}
		for _, a := range addresses {
			own[a] = u.Scheme
		}
	}
	return own, nil
}

func (c SRVCluster) resolve(ctx context.Context, host, port string) ([]string, error) {
	ips := []string{host}
	if net.ParseIP(host) == nil {
		var err error
		if ips, err = c.Resolver.LookupHost(ctx, strings.TrimSuffix(host, ".")); err != nil {
			return nil, err
		}
	}
	var out []string
	for _, ip := range ips {
		out = append(out, net.JoinHostPort(ip, port))
	}
	return out, nil
}

// resolveRecords returns the usable records of one service, and an error for the others.
func (c SRVCluster) resolveRecords(
	ctx context.Context, scheme string, records []*net.SRV, own map[string]string,
) (usable []srvRecord, failed error) {
	for _, record := range records {
		r := srvRecord{
			scheme: scheme, host: strings.TrimSuffix(record.Target, "."),
			port: strconv.Itoa(int(record.Port)),
		}
		addresses, err := c.resolve(ctx, r.host, r.port)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, errUnresolved)
		}
		ownScheme := ""
		for _, a := range addresses {
			ip, _, _ := net.SplitHostPort(a)
			r.ips = append(r.ips, ip)
			if s, ok := own[a]; ok {
				r.own, ownScheme = true, s
			}
		}
		slices.Sort(r.ips)
		if r.own && ownScheme != scheme {
			failed = errors.Join(failed,
				fmt.Errorf("%s refers to this member, but its peer URL has the scheme %s: use "+
					"the same scheme in both", r.url(), ownScheme))
			continue
		}
		usable = append(usable, r)
	}
	return usable, failed
}
