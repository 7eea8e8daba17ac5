package hosttest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/internal/offline"
)

// connBytes is the buffer size of a connection in each direction.
const connBytes = 64 << 10

// segmentBytes is smaller than the default, because log segments are preallocated in memory.
const segmentBytes = 256 << 10

// Network connects members and clients in memory. Its methods are safe for concurrent use.
type Network struct {
	clockOffset atomic.Int64 // of all members, in nanoseconds

	mu              sync.Mutex
	listeners       map[string]*bufconn.Listener // by name
	clientListeners map[string]*bufconn.Listener // by name; see host.Config.ClientListen
	disks           map[string]*vfs.MemFS
	conns           map[pair]map[net.Conn]bool
	cut             map[pair]bool
	down            map[string]bool // crashed and not yet restarted
}

// pair is two names in sorted order.
type pair [2]string

func pairOf(a, b string) pair { return pair{min(a, b), max(a, b)} }

// NewNetwork returns an empty network.
func NewNetwork() *Network {
	return &Network{
		listeners: make(map[string]*bufconn.Listener), disks: make(map[string]*vfs.MemFS),
		conns: make(map[pair]map[net.Conn]bool), cut: make(map[pair]bool),
		down: make(map[string]bool), clientListeners: make(map[string]*bufconn.Listener),
	}
}

// Config returns cfg set up for the named member on this network. The member gets the disk of the
// previous member with that name, as it was after Close or Crash. An unset TickInterval gets a
// short default. If ClientListen is set, that port is at ClientAddress. MonitoringListen is
// cleared, because the member's own port serves the same handlers.
func (n *Network) Config(name string, cfg host.Config) host.Config {
	return n.ConfigAt(name, name, cfg)
}

// ConfigAt is like Config, but the member has the address of place, like a pod that was rescheduled
// with its volume. Cut and Crash then take place for the connections; Crash and Wipe take name for
// the disk.
func (n *Network) ConfigAt(name, place string, cfg host.Config) host.Config {
	cfg.ID, cfg.Address, cfg.DataDir = name, Address(place), "data"
	cfg.Listener, cfg.Dial = n.Listen(place), n.Dial(place)
	offline.SetClockOffset(&cfg, &n.clockOffset)
	n.mu.Lock()
	defer n.mu.Unlock()
	cfg.MonitoringListen = ""
	if cfg.ClientListen != "" && cfg.ClientListener == nil {
		n.clientListeners[place] = bufconn.Listen(connBytes)
		cfg.ClientListener = n.clientListeners[place]
	}
	if n.disks[name] == nil {
		n.disks[name] = vfs.NewCrashableMem()
	}
	cfg.FS = n.disks[name]
	if cfg.TickInterval == 0 {
		cfg.TickInterval = 10 * time.Millisecond
	}
	if cfg.Limits.SegmentBytes == 0 {
		cfg.Limits.SegmentBytes = segmentBytes
	}
	return cfg
}

// Advance moves the group's time forward on all members, including those that start later. Timers
// that become due fire soon afterward; Group.Advance waits for them. Raft's timeouts, the deadlines
// of contexts and time.Now are not affected.
func (n *Network) Advance(d time.Duration) { n.clockOffset.Add(int64(max(d, 0))) }

// Address returns the address of the named member.
func Address(name string) string { return name + ":1" }

// ClientAddress returns the address of the named member's host.Config.ClientListen.
func ClientAddress(name string) string { return name + ":2" }

// Listen returns a listener for name, closing any previous one.
func (n *Network) Listen(name string) net.Listener {
	l := bufconn.Listen(connBytes)
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.listeners[name]; old != nil {
		_ = old.Close()
	}
	n.listeners[name] = l
	delete(n.down, name)
	return l
}

// Dial returns a dialer for connections that originate at from.
func (n *Network) Dial(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		to, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		p := pairOf(from, to)
		n.mu.Lock()
		l, isCut := n.listeners[to], n.cut[p] || n.down[from]
		if l != nil && address == ClientAddress(to) && n.clientListeners[to] != nil {
			l = n.clientListeners[to]
		}
		n.mu.Unlock()
		if l == nil || isCut {
			return nil, fmt.Errorf("%s cannot reach %s", from, to)
		}
		conn, err := l.DialContext(ctx)
		if err != nil {
			return nil, err
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.down[from] || n.down[to] { // crashed during the dial
			_ = conn.Close()
			return nil, fmt.Errorf("%s cannot reach %s", from, to)
		}
		if n.conns[p] == nil {
			n.conns[p] = make(map[net.Conn]bool)
		}
		c := &tracked{Conn: conn, n: n, of: p}
		n.conns[p][c] = true
		return c, nil
	}
}

// tracked is a connection that Cut and Crash can close.
type tracked struct {
	net.Conn
	n  *Network
	of pair
}

func (c *tracked) Close() error {
	c.n.mu.Lock()
	delete(c.n.conns[c.of], c)
	c.n.mu.Unlock()
	return c.Conn.Close()
}

// Cut partitions a from b: it closes their connections and rejects new ones until Heal.
func (n *Network) Cut(a, b string) {
	n.mu.Lock()
	n.cut[pairOf(a, b)] = true
	n.mu.Unlock()
	n.hangUp(func(p pair) bool { return p == pairOf(a, b) })
}

// hangUp closes the connections of the pairs for which f returns true.
func (n *Network) hangUp(f func(pair) bool) {
	n.mu.Lock()
	var ended []net.Conn
	for p, conns := range n.conns {
		if f(p) {
			ended = slices.AppendSeq(ended, maps.Keys(conns))
		}
	}
	n.mu.Unlock()
	for _, c := range ended {
		_ = c.Close()
	}
}

// Heal removes all partitions.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
}

// Crash simulates a power loss: it disconnects the member and discards the unsynced writes on its
// disk. The caller must still close the member. The next member with that name starts from what
// remains on the disk.
func (n *Network) Crash(name string) {
	n.mu.Lock()
	n.down[name] = true
	if l := n.listeners[name]; l != nil {
		_ = l.Close()
		delete(n.listeners, name)
	}
	n.mu.Unlock()
	// Disconnect first, or the member could acknowledge a write that the copy of its disk lacks.
	n.hangUp(func(p pair) bool { return p[0] == name || p[1] == name })
	n.mu.Lock()
	defer n.mu.Unlock()
	if disk := n.disks[name]; disk != nil {
		n.disks[name] = disk.CrashClone(vfs.CrashCloneCfg{})
	}
}

// Wipe gives the next member with this name an empty disk.
func (n *Network) Wipe(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.disks, name)
}
