package budget

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// A connection may hold up to connectionShare times the slots that are still free, and a host
	// up to hostShare times. A lone connection thus gets eight ninths of a pool, and the last slots
	// go to the clients that hold few.
	connectionShare = 8
	hostShare       = 32
	// refusalInterval is the minimum time between two warnings about one pool.
	refusalInterval = time.Minute
)

// ExceedsShare reports whether a connection or stream that holds held slots of a pool must not take
// one of the free ones.
func ExceedsShare(held, free int64) bool { return held/connectionShare >= free }

// Client identifies the holder of a slot. The zero value carries many clients, and has no share.
type Client struct {
	host   netip.Addr // the zero value for a Unix socket
	remote string
	id     *byte // distinguishes connections that have the same remote address
}

// NewClient returns the client of a new connection from remote.
func NewClient(remote net.Addr) Client {
	c := ClientAt(remote.String())
	c.id = new(byte) // Unix sockets have equal addresses
	return c
}

// ClientAt returns the client of a request from a remote address. A request that has no IP address
// counts as a connection of its own.
func ClientAt(remote string) Client {
	addr, err := netip.ParseAddrPort(remote)
	c := Client{host: addr.Addr().Unmap(), remote: remote}
	if err != nil {
		c.id = new(byte)
	}
	return c
}

// Pool is a number of slots that clients share, so that the client that causes a shortage is the
// one that is refused. It is safe for concurrent use.
type Pool struct {
	name  string
	limit int64
	// fixed is set if the limit is independent of the memory budget. Only hosts have a share.
	fixed bool

	mu      sync.Mutex
	used    int64
	conns   map[Client]int64
	hosts   map[netip.Addr]int64
	refused uint64
	warned  time.Time
}

// NewPool returns a pool of limit slots. name is the plural of what they hold.
func NewPool(name string, limit int64) *Pool {
	return &Pool{
		name: name, limit: limit, conns: map[Client]int64{}, hosts: map[netip.Addr]int64{},
	}
}

// NewFixedPool returns a pool in which a lone host gets perHost slots, with a few more for others.
func NewFixedPool(name string, perHost int64) *Pool {
	p := NewPool(name, perHost+perHost/hostShare)
	p.fixed = true
	return p
}

// Acquire takes a slot if the pool and the client's share allow it. It logs refusals to log, which
// may be nil.
func (p *Pool) Acquire(c Client, log *slog.Logger) bool {
	p.mu.Lock()
	free, byConn, byHost := p.limit-p.used, p.conns[c], p.hosts[c.host]
	if (p.fixed || !ExceedsShare(byConn, free)) && byHost/hostShare < free {
		p.addLocked(c, 1)
		p.mu.Unlock()
		return true
	}
	p.refused++
	warn := time.Since(p.warned) >= refusalInterval
	if warn {
		p.warned = time.Now()
	}
	p.mu.Unlock()
	if warn && log != nil {
		cause, advice := "too many for the memory budget", "raise --memory-budget"
		if p.fixed {
			cause, advice = "too many are open", "spread them over more members"
		}
		log.Warn("refused new "+p.name+": "+cause, "client", cmp.Or(c.remote, "gateway"),
			"held-by-connection", byConn, "held-by-host", byHost, "free", free, "limit", p.limit,
			"advice", "check the client for a leak, or "+advice)
	}
	return false
}

// Release returns a slot that Acquire has taken for c.
func (p *Pool) Release(c Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(c, -1)
}

func (p *Pool) addLocked(c Client, n int64) {
	p.used += n
	addHeld(p.conns, c, n)
	addHeld(p.hosts, c.host, n)
}

func addHeld[K comparable](held map[K]int64, key K, n int64) {
	var none K
	if key == none {
		return
	}
	if held[key] += n; held[key] == 0 {
		delete(held, key)
	}
}

// Usage returns the slots in use, their limit, and the number of refusals.
func (p *Pool) Usage() (used, limit int64, refused uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used, p.limit, p.refused
}
