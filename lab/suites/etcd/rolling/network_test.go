package rolling

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// network forwards TCP connections, and can partition one member from its peers without root
// privileges. Like a real partition, it delays data and closes no connection.
type network struct {
	t       *testing.T
	running sync.WaitGroup
	cut     atomic.Pointer[partition]
}

type partition struct {
	member *procs.Member
	healed chan struct{}
}

func newNetwork(t *testing.T) *network {
	n := &network{t: t}
	t.Cleanup(n.running.Wait)
	return n
}

// isolate partitions a member until heal is called. It requires Linux.
func (n *network) isolate(m *procs.Member) (heal func()) {
	p := &partition{m, make(chan struct{})}
	n.cut.Store(p)
	return func() {
		n.cut.Store(nil)
		close(p.healed)
	}
}

// proxy forwards the connections to one address.
type proxy struct {
	*network
	listener net.Listener
	target   atomic.Pointer[string]
	peer     *procs.Member // the member whose peer port is the target, or nil for a client port
}

func (n *network) forward(target string, peer *procs.Member) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(n.t, err)
	context.AfterFunc(n.t.Context(), func() { _ = l.Close() })
	p := &proxy{network: n, listener: l, peer: peer}
	p.target.Store(&target)
	n.running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { p.runConnection(conn) })
		}
	})
	return p
}

func (p *proxy) address() string { return p.listener.Addr().String() }

func (p *proxy) runConnection(from net.Conn) {
	to, err := net.Dial("tcp", *p.target.Load())
	if err != nil {
		_ = from.Close()
		return
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()
	context.AfterFunc(ctx, func() { _, _ = from.Close(), to.Close() })
	for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
		p.running.Go(func() {
			defer cancel()
			var passes *partition // a partition that does not affect this connection
			buf := make([]byte, 32<<10)
			for {
				n, readErr := way[0].Read(buf)
				if cut := p.cut.Load(); p.peer != nil && cut != nil && cut != passes {
					if passes = cut; cut.member == p.peer || dialed(cut.member.PID(), from) {
						select {
						case <-cut.healed:
						case <-ctx.Done():
						}
					}
				}
				if _, err := way[1].Write(buf[:n]); err != nil || readErr != nil {
					return
				}
			}
		})
	}
	<-ctx.Done()
}

// dialed reports whether a process holds the other end of a loopback connection.
func dialed(pid int, conn net.Conn) bool {
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	table, _ := os.ReadFile("/proc/net/tcp")
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line) // the local and remote address are 1 and 2, the inode is 9
		if len(f) < 10 || !strings.HasSuffix(f[1], port(conn.RemoteAddr())) ||
			!strings.HasSuffix(f[2], port(conn.LocalAddr())) {
			continue
		}
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, file := range files {
			if link, _ := os.Readlink(file); link == "socket:["+f[9]+"]" {
				return true
			}
		}
	}
	return false
}
