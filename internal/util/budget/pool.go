package budget

import (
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
	host netip.Addr // the zero value for a Unix socket
	conn *string    // the remote address; the pointer identifies the connection
}

// NewClient returns the client of a new connection from remote.
func NewClient(remote net.Addr) Client {
	text := remote.String()
	addr, _ := netip.ParseAddrPort(text)
	return Client{addr.Addr().Unmap(), &text}
}

// Pool is a number of slots that clients share, so that the client that causes a shortage is the
// one that is refused. It is safe for concurrent use.
type Pool struct {
	name  string
	limit int64

	mu      sync.Mutex
	used    int64
	conns   map[*string]int64
	hosts   map[netip.Addr]int64
	refused uint64
	warned  time.Time
}

// NewPool returns a pool of limit slots. name is the plural of what they hold.
func NewPool(name string, limit int64) *Pool {
	return &Pool{
		name: name, limit: limit, conns: map[*string]int64{}, hosts: map[netip.Addr]int64{},
	}
}

// Acquire takes a slot if the pool and the client's share allow it. It logs refusals to log.
func (p *Pool) Acquire(c Client, log *slog.Logger) bool {
	p.mu.Lock()
	free, byConn, byHost := p.limit-p.used, p.conns[c.conn], p.hosts[c.host]
	if !ExceedsShare(byConn, free) && byHost/hostShare < free {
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
	if warn {
		client := "gateway"
		if c.conn != nil {
			client = *c.conn
		}
		log.Warn("refused new "+p.name+": too many for the memory budget", "client", client,
			"held-by-connection", byConn, "held-by-host", byHost, "free", free, "limit", p.limit,
			"advice", "check the client for a leak, or raise --memory-budget")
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
	addHeld(p.conns, c.conn, n)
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
