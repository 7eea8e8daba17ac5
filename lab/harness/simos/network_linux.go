package simos

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	minLatency = 50 * time.Microsecond
	// synInterval is the time after which a connection attempt without a response is repeated.
	synInterval = time.Second
	// Connections, and listeners on port 0, get one of ephemeralPorts from firstEphemeralPort.
	firstEphemeralPort, ephemeralPorts = 32768, 28000
)

var loopback = netip.MustParseAddr("127.0.0.1")

// Link is the state of the network between two machines. The zero value works.
type Link struct {
	// Silent drops packets. TCP delivers the data once the link works again.
	Silent bool
	// Cut resets connections and rejects new ones, as a firewall can.
	Cut bool
	// Delay is added to each packet.
	Delay time.Duration
	// Firewalled, if set, is the end that drops incoming connections, while those that it opens
	// work. With Stateful, the incoming connections that are already open work too.
	Firewalled *Machine
	Stateful   bool
	// MTU, if positive, drops each larger write, which holds up the rest of its connection.
	MTU int
}

// SetLink changes the link between two machines in both directions.
func (w *World) SetLink(a, b *Machine, l Link) {
	w.links[[2]*Machine{a, b}], w.links[[2]*Machine{b, a}] = l, l
	for _, c := range w.conns {
		c.reset = c.reset || c.link().Cut
	}
	w.wakeSockets()
}

func (w *World) link(a, b *Machine) Link {
	l := w.links[[2]*Machine{a, b}]
	l.Silent = l.Silent || a.off || b.off
	return l
}

func (w *World) delay(l Link) time.Duration { return minLatency + rand.N(w.Latency) + l.Delay }

func (w *World) wakeSockets() {
	for _, c := range w.conns {
		c.wake()
	}
}

func (p *Process) closeSockets() {
	w := p.world
	for _, l := range w.listeners {
		if l.owner == p {
			_ = l.Close()
		}
	}
	for _, c := range w.conns {
		if c.owner == p {
			_ = c.Close()
		}
	}
	w.conns = slices.DeleteFunc(w.conns, func(c *conn) bool { return c.closed })
}

// parseAddress accepts IP addresses and localhost, and replaces port 0.
func (w *World) parseAddress(network, address string) (netip.AddrPort, error) {
	if network != "tcp" && network != "tcp4" {
		return netip.AddrPort{}, syscall.EAFNOSUPPORT
	}
	switch host, port, _ := net.SplitHostPort(address); host {
	case "":
		address = "0.0.0.0:" + port
	case "localhost":
		address = "127.0.0.1:" + port
	}
	a, err := netip.ParseAddrPort(address)
	if err == nil && a.Port() == 0 {
		a = w.ephemeral(a.Addr())
	}
	return a, err
}

func (w *World) ephemeral(ip netip.Addr) netip.AddrPort {
	w.lastPort++
	return netip.AddrPortFrom(ip, uint16(firstEphemeralPort+w.lastPort%ephemeralPorts))
}

// listener stays in World.listeners after Close, because it shows which machine has the address.
type listener struct {
	owner   *Process
	address netip.AddrPort
	backlog []*conn
	closed  bool
	changed event
}

// Listen is net.ListenConfig.Listen.
func (p *Process) Listen(_ context.Context, network, address string) (net.Listener, error) {
	a, err := p.world.parseAddress(network, address)
	if old := p.world.listeners[a]; old != nil && !old.closed {
		err = os.NewSyscallError("bind", syscall.EADDRINUSE)
	}
	if err != nil {
		return nil, socketError("listen", a, err)
	}
	p.world.listeners[a] = &listener{owner: p, address: a}
	return p.world.listeners[a], nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, socketError("accept", l.address, net.ErrClosed)
		}
		l.changed.wait(time.Time{})
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	for _, c := range l.backlog {
		_ = c.Close()
	}
	l.closed, l.backlog = true, nil
	l.changed.signal()
	return nil
}

// Dial is net.Dialer.DialContext.
func (p *Process) Dial(
	ctx context.Context, d *net.Dialer, network, address string,
) (net.Conn, error) {
	w := p.world
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	var l *listener
	to, err := w.parseAddress(network, address)
	if err == nil {
		l, err = p.reach(ctx, to)
	}
	if err != nil {
		return nil, socketError("dial", to, err)
	}
	from := loopback // as on a real host, for every address in 127.0.0.0/8
	if local, _ := d.LocalAddr.(*net.TCPAddr); local != nil && local.IP != nil {
		from = local.AddrPort().Addr().Unmap()
	}
	c := &conn{owner: p, server: l.owner.machine, address: w.ephemeral(from)}
	c.peer = &conn{owner: l.owner, server: c.server, address: to, peer: c}
	w.conns, l.backlog = append(w.conns, c, c.peer), append(l.backlog, c.peer)
	l.changed.signal()
	return c, nil
}

// reach waits until the machine with an address responds, and returns its listener.
func (p *Process) reach(ctx context.Context, to netip.AddrPort) (*listener, error) {
	w, refused := p.world, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	for wait := 2 * w.delay(Link{}); ; wait = synInterval {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		l := w.listeners[to]
		all := w.listeners[netip.AddrPortFrom(netip.IPv4Unspecified(), to.Port())]
		if l == nil || l.closed && all != nil && !all.closed {
			l = all
		}
		if l == nil {
			return nil, refused
		}
		switch link := w.link(p.machine, l.owner.machine); {
		case link.Silent, link.Firewalled == l.owner.machine:
		case link.Cut || l.closed:
			return nil, refused
		default:
			return l, nil
		}
	}
}

func socketError(op string, a netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(a), Err: err}
}
