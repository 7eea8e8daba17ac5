package faults

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// dialTimeout limits a connection attempt to a member.
const dialTimeout = 5 * time.Second

// Proxy forwards TCP connections to a process. It needs no privileges, unlike a Switch. Its methods
// are safe for concurrent use.
type Proxy struct {
	listener net.Listener
	dial     func(context.Context) (net.Conn, error)
	running  sync.WaitGroup
	closing  context.Context
	end      context.CancelFunc
	open     atomic.Int64
	// gate is locked between Hold and its release. All traffic passes through its read lock.
	gate sync.RWMutex
}

// NewProxy forwards the connections to address, whose port may be 0, to target.
func NewProxy(address, target string) (*Proxy, error) {
	return openProxy(address, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", target)
	})
}

func openProxy(address string, dial func(context.Context) (net.Conn, error)) (*Proxy, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: l, dial: dial}
	p.closing, p.end = context.WithCancel(context.Background())
	p.running.Go(p.runAccept)
	return p, nil
}

// Address returns the address on which the proxy listens.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Connections returns the number of open connections that have reached the target.
func (p *Proxy) Connections() int { return int(p.open.Load()) }

// Hold silently holds back all traffic, until release or Close is called.
func (p *Proxy) Hold() (release func()) {
	p.gate.Lock()
	release = sync.OnceFunc(p.gate.Unlock)
	context.AfterFunc(p.closing, release)
	return release
}

// Close closes all connections and waits for their goroutines.
func (p *Proxy) Close() {
	p.end()
	_ = p.listener.Close()
	p.running.Wait()
}

// gatedReader passes on what it has read once the proxy holds no traffic.
type gatedReader struct {
	from io.Reader
	gate *sync.RWMutex
}

func (r gatedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	r.gate.RLock()
	defer r.gate.RUnlock()
	return n, err
}

func (p *Proxy) runAccept() {
	for {
		outside, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.running.Go(func() { p.runConnection(outside) })
	}
}

// runConnection copies data in both directions. If the member is unreachable, it resets the
// client's connection.
func (p *Proxy) runConnection(outside net.Conn) {
	ctx, cancel := context.WithTimeout(p.closing, dialTimeout)
	inside, err := p.dial(ctx)
	cancel()
	if err != nil {
		if tcp, ok := outside.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = outside.Close()
		return
	}
	stop := context.AfterFunc(p.closing, func() { closeBoth(outside, inside) })
	defer stop()
	p.open.Add(1)
	defer p.open.Add(-1)
	var sides sync.WaitGroup
	for _, way := range [][2]net.Conn{{inside, outside}, {outside, inside}} {
		sides.Go(func() {
			_, _ = io.Copy(way[0], gatedReader{way[1], &p.gate}) // either side may close
			closeBoth(outside, inside)
		})
	}
	sides.Wait()
}

func closeBoth(a, b net.Conn) {
	_ = a.Close()
	_ = b.Close()
}
