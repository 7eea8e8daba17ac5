package netutil

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// patience is how long a caller waits for a lookup before it uses the previous result.
	patience = 200 * time.Millisecond
	// maxAge is how long a result may be used, and lookupTimeout limits a lookup.
	maxAge        = time.Minute
	lookupTimeout = time.Minute
	// nextAddressDelay is how long a connection attempt has before the next address is tried too.
	nextAddressDelay = 300 * time.Millisecond
)

// Lookups is the subset of net.Resolver that a Resolver uses.
type Lookups interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, address string) ([]string, error)
}

// Resolver implements Lookups. It is safe for concurrent use.
type Resolver struct {
	lookups Lookups // nil for net.DefaultResolver

	mu      sync.Mutex
	entries map[query]*entry
}

// DefaultResolver uses the system's resolver.
var DefaultResolver = new(Resolver)

type query struct {
	name    string
	reverse bool
}

type entry struct {
	running chan struct{} // closed when the current lookup ends; nil if there is none
	records []string
	err     error
	at      time.Time // when records and err were set
}

// LookupHost is like net.Resolver.LookupHost.
func (r *Resolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	return r.lookup(ctx, query{name: host})
}

// LookupAddr is like net.Resolver.LookupAddr.
func (r *Resolver) LookupAddr(ctx context.Context, address string) ([]string, error) {
	return r.lookup(ctx, query{name: address, reverse: true})
}

func (r *Resolver) lookup(ctx context.Context, q query) ([]string, error) {
	e, done, hasResult := r.start(q)
	var impatient <-chan time.Time
	if hasResult {
		impatient = time.After(patience)
	}
	select {
	case <-done:
	case <-impatient:
	case <-ctx.Done():
		return nil, &net.DNSError{
			Name: q.name, Err: "no response from the name servers yet", UnwrapErr: ctx.Err(),
			IsTimeout: true, IsTemporary: true,
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(e.records), e.err
}

// start starts a lookup unless one is running.
func (r *Resolver) start(q query) (e *entry, done <-chan struct{}, hasResult bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e = r.entries[q]; e == nil {
		if r.entries == nil {
			r.entries = make(map[query]*entry)
		}
		maps.DeleteFunc(r.entries, func(_ query, e *entry) bool {
			return e.running == nil && time.Since(e.at) > maxAge
		})
		e = new(entry)
		r.entries[q] = e
	}
	if e.running == nil {
		e.running = make(chan struct{})
		go r.runLookup(q, e, cmp.Or[Lookups](r.lookups, net.DefaultResolver))
	}
	return e, e.running, time.Since(e.at) <= maxAge
}

func (r *Resolver) runLookup(q query, e *entry, lookups Lookups) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	lookup := lookups.LookupHost
	if q.reverse {
		lookup = lookups.LookupAddr
	}
	records, err := lookup(ctx, q.name)
	r.mu.Lock()
	defer r.mu.Unlock()
	close(e.running)
	*e = entry{records: records, err: err, at: time.Now()}
}

// Interceptor decides about a connection to address, which connect opens.
type Interceptor func(address string, connect func() (net.Conn, error)) (net.Conn, error)

var interceptor atomic.Pointer[Interceptor]

// Intercept passes all later calls of Dial in this process through i. "kvorum up" simulates the
// network between its members with it.
func Intercept(i Interceptor) { interceptor.Store(&i) }

// Dial is like d.DialContext, but resolves a TCP address with DefaultResolver unless d has a
// Resolver.
func Dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
	if i := interceptor.Load(); i != nil {
		return (*i)(address, func() (net.Conn, error) { return dial(ctx, d, network, address) })
	}
	return dial(ctx, d, network, address)
}

func dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "" ||
		network != "tcp" || d.Resolver != nil {
		return d.DialContext(ctx, network, address)
	}
	ips, err := DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return dialAny(ctx, ips, func(ctx context.Context, ip string) (net.Conn, error) {
		return d.DialContext(ctx, network, net.JoinHostPort(ip, port))
	})
}

// dialAny returns the first connection to one of ips, which must not be empty (RFC 8305). If all
// attempts fail, it returns the first error of an address that suits the local address.
func dialAny(
	ctx context.Context, ips []string, dial func(context.Context, string) (net.Conn, error),
) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	var failure error
	for running := 0; running > 0 || len(ips) > 0; {
		var next <-chan time.Time
		if len(ips) > 0 {
			go func(ip string) {
				conn, err := dial(ctx, ip)
				select {
				case results <- result{conn, err}:
				case <-returned:
					if err == nil {
						_ = conn.Close()
					}
				}
			}(ips[0])
			ips, running, next = ips[1:], running+1, time.After(nextAddressDelay)
		}
		select {
		case <-next:
		case r := <-results:
			if running--; r.err == nil {
				return r.conn, nil
			}
			if failure == nil || errors.As(failure, new(*net.AddrError)) {
				failure = r.err
			}
		}
	}
	return nil, failure
}
