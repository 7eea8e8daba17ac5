package procs

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// PortsVariable is the environment variable that sets the usable port range, as "first-last". The
// default range lies below the kernel's ephemeral ports, because any outgoing connection could take
// an ephemeral port while the member that listens on it is down.
const PortsVariable = "KVORUM_TEST_PORTS"

const (
	defaultPortFirst = 21000
	defaultPortLast  = 31999
)

// errNoPort is returned when every port in the range is in use or was already allocated.
var errNoPort = errors.New("no free port left in the range; set " + PortsVariable + "=first-last")

// portRange allocates loopback ports, each at most once per process.
type portRange struct {
	mu          sync.Mutex
	next, first int
	last        int
	left        int
}

var ports portRange

// FreePorts returns n loopback addresses that are currently unused.
func FreePorts(n int) ([]string, error) {
	ports.mu.Lock()
	defer ports.mu.Unlock()
	if err := ports.initLocked(); err != nil {
		return nil, err
	}
	var out []string
	for len(out) < n {
		addr, err := ports.takeLocked()
		if err != nil {
			return nil, err
		}
		if Free(addr) {
			out = append(out, addr)
		}
	}
	return out, nil
}

func (p *portRange) initLocked() error {
	if p.first != 0 {
		return nil
	}
	first, last, err := parsePorts(os.Getenv(PortsVariable))
	if err != nil {
		return err
	}
	p.first, p.last, p.left = first, last, last-first+1
	// Concurrent processes start at different offsets.
	p.next = first + os.Getpid()*64%p.left
	return nil
}

func (p *portRange) takeLocked() (string, error) {
	if p.left == 0 {
		return "", errNoPort
	}
	p.left--
	addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(p.next))
	if p.next++; p.next > p.last {
		p.next = p.first
	}
	return addr, nil
}

func parsePorts(value string) (first, last int, err error) {
	if value == "" {
		return defaultPortFirst, defaultPortLast, nil
	}
	from, to, _ := strings.Cut(value, "-")
	first, err1 := strconv.Atoi(from)
	last, err2 := strconv.Atoi(to)
	if err1 != nil || err2 != nil || first < 1 || last < first || last > 65535 {
		return 0, 0, fmt.Errorf("%s=%q: expected first-last, for example 21000-31999",
			PortsVariable,
			value)
	}
	return first, last, nil
}

// Free reports whether it is possible to listen on addr.
func Free(addr string) bool {
	l, err := net.Listen("tcp", addr)
	return err == nil && release(l) == nil
}

// release closes a listener. It shuts the socket down first, because a process that another
// goroutine is starting shares the socket until it calls exec, and would keep the port in use.
func release(l net.Listener) error {
	if socket, ok := l.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(stopListening)
		}
	}
	return l.Close()
}
