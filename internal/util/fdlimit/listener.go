package fdlimit

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"
)

const (
	// maxReserve is the maximum number of reserved descriptors.
	maxReserve = 4096
	// maxTables is the maximum number of open SSTables.
	maxTables = 1000
	// reportEvery is the minimum interval between warnings about rejected connections.
	reportEvery = time.Minute
)

// Kind is the kind of connections that a listener accepts.
type Kind int

const (
	// Clients cannot use the reserve.
	Clients Kind = iota
	// LightClients can use an eighth of the reserve.
	LightClients
	// Peers can use a quarter of the reserve.
	Peers
)

// reserve returns the number of descriptors withheld from clients.
func reserve(limit int) int { return min(limit/4, maxReserve) }

// below returns the lowest descriptor number at which a connection of this kind is rejected.
func (k Kind) below(limit int) int {
	kept := reserve(limit)
	switch k {
	case LightClients:
		kept -= kept / 8
	case Peers:
		kept -= kept / 4
	}
	return limit - kept
}

// Tables returns the number of SSTables that a member should keep open at most.
func Tables() int {
	limit, ok := Limit()
	if !ok {
		return maxTables
	}
	return min(reserve(limit)/2, maxTables)
}

// SharedTables returns the number of SSTables that the members of all logical clusters should keep
// open together.
func SharedTables() int {
	limit, ok := Limit()
	if !ok {
		return maxTables
	}
	return min(reserve(limit)/4+max(limit/8-maxReserve/2, 0), 16*maxTables)
}

// Depth returns how far a connection's descriptor reaches into the part of the reserve that is open
// to LightClients: 0 at its start, and 1 at its end. It is negative outside of the reserve.
func Depth(conn net.Conn) float64 {
	limit, limited := Limit()
	number, ok := descriptor(conn)
	if !limited || !ok {
		return -1
	}
	start := Clients.below(limit)
	return float64(number-start) / float64(max(LightClients.below(limit)-start, 1))
}

// Listen returns a listener that closes new connections when only reserved descriptors are left.
// log may be nil.
func Listen(l net.Listener, kind Kind, log *slog.Logger) net.Listener {
	limit, ok := Limit()
	if !ok {
		return l
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return &listener{Listener: l, limit: limit, below: kind.below(limit), log: log, now: time.Now}
}

type listener struct {
	net.Listener
	limit, below int
	log          *slog.Logger
	now          func() time.Time

	mu       sync.Mutex
	refused  int // since the last report
	reported time.Time
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
				l.refuse()
			}
			return nil, err
		}
		if number, ok := descriptor(conn); !ok || number < l.below {
			return conn, nil
		}
		_ = conn.Close()
		l.refuse()
	}
}

// refuse counts a rejected connection and logs a rate-limited warning.
func (l *listener) refuse() {
	l.mu.Lock()
	l.refused++
	now := l.now()
	if !l.reported.IsZero() && now.Sub(l.reported) < reportEvery {
		l.mu.Unlock()
		return
	}
	refused := l.refused
	l.refused, l.reported = 0, now
	l.mu.Unlock()
	l.log.Warn("refused new connections: too many open files", "address", l.Addr().String(),
		"refused", refused,
		"limit", l.limit, "kept-for-the-member", l.limit-l.below,
		"advice", fmt.Sprintf("raise the limit of %d open files (LimitNOFILE= in a systemd unit, "+
			"ulimits.nofile in a container, or ulimit -n), or close idle client connections",
			l.limit))
}

// descriptor returns the file descriptor of a connection.
func descriptor(conn net.Conn) (number int, ok bool) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return 0, false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	err = raw.Control(func(fd uintptr) { number = int(fd) })
	return number, err == nil
}
