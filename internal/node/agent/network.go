package agent

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster"
)

// errCut must not look like a refused connection, from which a member concludes that the peer's
// process has exited.
var errCut = errors.New("the link is cut by kvorum up partition")

// network applies the faults of links to the connections that the process opens.
type network struct {
	mu    sync.Mutex
	links map[string]devcluster.Link // by address
	// replyDelays is devcluster.Order.ReplyDelays.
	replyDelays map[string]time.Duration
	open        map[*conn]struct{}
}

// set replaces the faults, and closes the connections of the links that are cut.
func (n *network) set(order devcluster.Order) {
	n.mu.Lock()
	n.replyDelays = order.ReplyDelays
	n.links = make(map[string]devcluster.Link)
	for _, l := range order.Links {
		n.links[l.Address] = l
	}
	var cut []*conn
	for c := range n.open {
		if !n.applyLocked(c) {
			cut = append(cut, c)
		}
	}
	n.mu.Unlock()
	for _, c := range cut {
		_ = c.Close()
	}
}

// applyLocked sets the delays of a connection. It returns false if the link is cut.
func (n *network) applyLocked(c *conn) bool {
	link, isFaulty := n.links[c.address]
	c.delay.Store(int64(link.Delay))
	c.replyDelay.Store(int64(n.replyDelays[c.address]))
	return !isFaulty || link.Delay > 0
}

// dial is a netutil.Interceptor.
func (n *network) dial(address string, connect func() (net.Conn, error)) (net.Conn, error) {
	raw, err := connect()
	c := &conn{Conn: raw, network: n, address: address, closed: make(chan struct{})}
	// The link is checked afterward, because it may be cut during the attempt.
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.applyLocked(c) {
		if err == nil {
			_ = raw.Close()
		}
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errCut}
	}
	if err != nil {
		return nil, err
	}
	if n.open == nil {
		n.open = make(map[*conn]struct{})
	}
	n.open[c] = struct{}{}
	return c, nil
}

const (
	// maxInTransit limits the writes, and the reads, that a slow connection holds. Further ones
	// block.
	maxInTransit = 1024
	maxReadBytes = 32 << 10
)

// conn is a connection over a link that is intact or slow.
type conn struct {
	net.Conn
	network *network
	address string
	closed  chan struct{}
	// delay applies to writes, and replyDelay to reads.
	delay, replyDelay atomic.Int64

	reading sync.Mutex
	// replies is nil unless runReceive reads ahead. unread is the rest of a reply that is due.
	replies chan delayed
	unread  []byte

	writing sync.Mutex
	// queue is nil until the first delayed write. All later writes use it, to stay in order.
	queue chan delayed
}

type delayed struct {
	data []byte
	due  time.Time
	err  error // of a read, which then has no data
}

func (c *conn) Read(p []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	if c.replies == nil {
		// The delay is checked afterward, because it may be set while the read blocks.
		n, err := c.Conn.Read(p)
		if err != nil || c.replyDelay.Load() == 0 {
			return n, err
		}
		c.replies = make(chan delayed, maxInTransit)
		c.replies <- c.reply(p[:n])
		go c.runReceive(c.replies)
	}
	if len(c.unread) == 0 {
		select {
		case next := <-c.replies:
			if next.err != nil {
				c.replies = nil // the connection remains usable after a deadline
				return 0, next.err
			}
			time.Sleep(time.Until(next.due))
			c.unread = next.data
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *conn) reply(data []byte) delayed {
	return delayed{data: bytes.Clone(data), due: time.Now().Add(time.Duration(c.replyDelay.Load()))}
}

// runReceive reads ahead until the first error, so that the delays of replies do not add up.
func (c *conn) runReceive(replies chan<- delayed) {
	buffer := make([]byte, maxReadBytes)
	for {
		n, err := c.Conn.Read(buffer) // TCP returns either data or an error
		next := c.reply(buffer[:n])
		next.err = err
		select {
		case replies <- next:
		case <-c.closed:
			return
		}
		if err != nil {
			return
		}
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	delay := time.Duration(c.delay.Load())
	if c.queue == nil {
		if delay == 0 {
			return c.Conn.Write(p)
		}
		c.queue = make(chan delayed, maxInTransit)
		go c.runDelay()
	}
	select {
	case c.queue <- delayed{data: bytes.Clone(p), due: time.Now().Add(delay)}:
		return len(p), nil
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

func (c *conn) runDelay() {
	for {
		select {
		case next := <-c.queue:
			time.Sleep(time.Until(next.due))
			if _, err := c.Conn.Write(next.data); err != nil {
				_ = c.Close()
				return
			}
		case <-c.closed:
			return
		}
	}
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	_, isOpen := c.network.open[c]
	delete(c.network.open, c)
	c.network.mu.Unlock()
	if isOpen {
		close(c.closed)
	}
	return c.Conn.Close()
}
