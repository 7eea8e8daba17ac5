//go:build unix

package failover

import (
	"io"
	"net"
	"sync"
	"testing"
)

// proxy is a TCP proxy between an elector instance and the store. While it is cut, it silently
// holds back all traffic.
type proxy struct {
	listener net.Listener
	to       string

	mu      sync.Mutex
	cut     bool
	changed *sync.Cond // uses mu
}

func newProxy(t *testing.T, to string) *proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	c := &proxy{listener: listener, to: to}
	c.changed = sync.NewCond(&c.mu)
	go c.run()
	return c
}

func (c *proxy) address() string { return c.listener.Addr().String() }

func (c *proxy) run() {
	for {
		from, err := c.listener.Accept()
		if err != nil {
			return
		}
		go c.connect(from)
	}
}

func (c *proxy) connect(from net.Conn) {
	defer from.Close()
	c.await()
	to, err := net.Dial("tcp", c.to)
	if err != nil {
		return
	}
	defer to.Close()
	ended := make(chan struct{}, 2)
	for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
		go func() {
			_, _ = io.Copy(way[0], gatedConn{way[1], c})
			ended <- struct{}{}
		}()
	}
	<-ended
}

// gatedConn is a connection whose reads block while the proxy is cut.
type gatedConn struct {
	net.Conn
	c *proxy
}

func (t gatedConn) Read(b []byte) (int, error) {
	n, err := t.Conn.Read(b)
	t.c.await()
	return n, err
}

// await blocks while the proxy is cut.
func (c *proxy) await() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.cut {
		c.changed.Wait()
	}
}

func (c *proxy) set(cut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = cut
	c.changed.Broadcast()
}
