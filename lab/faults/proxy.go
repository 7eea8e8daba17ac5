package faults

import (
	"context"
	"io"
	"net"
	"sync"
	"time"
)

// dialTimeout limits a connection attempt to a member.
const dialTimeout = 5 * time.Second

// proxy forwards connections from a loopback address to a member in its own network namespace.
type proxy struct {
	listener net.Listener
	dial     func(context.Context) (net.Conn, error)
	running  sync.WaitGroup
	closing  context.Context
	end      context.CancelFunc
}

func openProxy(dial func(context.Context) (net.Conn, error)) (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	d := &proxy{listener: l, dial: dial}
	d.closing, d.end = context.WithCancel(context.Background())
	d.running.Go(d.runAccept)
	return d, nil
}

func (d *proxy) address() string { return d.listener.Addr().String() }

// close closes all connections and waits for their goroutines.
func (d *proxy) close() {
	d.end()
	_ = d.listener.Close()
	d.running.Wait()
}

func (d *proxy) runAccept() {
	for {
		outside, err := d.listener.Accept()
		if err != nil {
			return
		}
		d.running.Go(func() { d.runConnection(outside) })
	}
}

// runConnection copies data in both directions. If the member is unreachable, it resets the
// client's connection.
func (d *proxy) runConnection(outside net.Conn) {
	ctx, cancel := context.WithTimeout(d.closing, dialTimeout)
	inside, err := d.dial(ctx)
	cancel()
	if err != nil {
		if tcp, ok := outside.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = outside.Close()
		return
	}
	stop := context.AfterFunc(d.closing, func() { closeBoth(outside, inside) })
	defer stop()
	var sides sync.WaitGroup
	for _, way := range [][2]net.Conn{{inside, outside}, {outside, inside}} {
		sides.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // either side may close at any time
			closeBoth(outside, inside)
		})
	}
	sides.Wait()
}

func closeBoth(a, b net.Conn) {
	_ = a.Close()
	_ = b.Close()
}
