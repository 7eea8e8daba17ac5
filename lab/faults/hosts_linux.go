package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// hostPrefix is the name prefix of all namespaces that this package creates. The process ID
	// follows it.
	hostPrefix = "kvf"
	// namespaces is the directory in which the ip command keeps named namespaces.
	namespaces = "/run/netns"
	// maxHosts is the number of available addresses.
	maxHosts = 254
)

// hostsCreated counts the Hosts of this process, to make their names unique.
var hostsCreated atomic.Int64

// Hosts is a set of network namespaces that contain only a loopback interface.
type Hosts struct {
	name string
	size int
}

// NewHosts creates size namespaces. It requires root and the ip command.
func NewHosts(size int) (*Hosts, error) {
	if _, err := exec.LookPath("ip"); err != nil || os.Geteuid() != 0 || size > maxHosts {
		return nil, errors.New("network namespaces require root and the ip command")
	}
	removeStale()
	h := &Hosts{name: fmt.Sprintf("%s%d-%d", hostPrefix, os.Getpid(), hostsCreated.Add(1)), size: size}
	for n := range size {
		if err := h.IP("netns add "+h.Namespace(n),
			"-n "+h.Namespace(n)+" link set lo up"); err != nil {
			h.Close()
			return nil, fmt.Errorf("failed to create a network namespace: %w", err)
		}
	}
	return h, nil
}

// Size returns the number of hosts.
func (h *Hosts) Size() int { return h.size }

// Name returns the name prefix of the namespaces, for use by related resources.
func (h *Hosts) Name() string { return h.name }

// Namespace returns the name of a host's namespace.
func (h *Hosts) Namespace(host int) string { return fmt.Sprintf("%sm%d", h.name, host+1) }

// Address returns the address of a host's eth0, which the caller must create.
func (h *Hosts) Address(host int) string { return fmt.Sprintf("10.77.0.%d", host+1) }

// Close deletes the namespaces and everything in them.
func (h *Hosts) Close() {
	for n := range h.size {
		_ = h.IP("netns delete " + h.Namespace(n)) // it may not have been created
	}
}

// removeStale deletes the namespaces that killed processes left behind.
func removeStale() {
	entries, _ := os.ReadDir(namespaces) // the directory may not exist yet
	for _, e := range entries {
		number, _, ok := strings.Cut(strings.TrimPrefix(e.Name(), hostPrefix), "-")
		pid, err := strconv.Atoi(number)
		if !strings.HasPrefix(e.Name(), hostPrefix) || !ok || err != nil {
			continue
		}
		if _, err := os.Stat(filepath.Join("/proc", strconv.Itoa(pid))); errors.Is(err,
			os.ErrNotExist) {
			_ = exec.Command("ip", "netns", "delete", e.Name()).Run()
		}
	}
}

// IP runs ip commands in order, each in its own process group, so that the terminal's Ctrl-C cannot
// interrupt it.
func (h *Hosts) IP(commands ...string) error {
	for _, c := range commands {
		tool := exec.Command("ip", strings.Fields(c)...)
		tool.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
		if out, err := tool.CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", c, err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// Dial connects to the address of a host from within its own namespace.
func (h *Hosts) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	for n := range h.size {
		if h.Address(n) == host {
			err = h.Within(n, func() (err error) {
				conn, err = new(net.Dialer).DialContext(ctx, "tcp4", addr)
				return err
			})
			return conn, err
		}
	}
	return nil, fmt.Errorf("no host has the address %s", addr)
}

// Within runs f in a host's namespace. Sockets that f opens and processes that it starts stay
// there. The thread is restored instead of being discarded, because its exit would kill the
// processes that were started on it.
func (h *Hosts) Within(host int, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
	if err != nil {
		return err
	}
	defer home.Close()
	there, err := os.Open(filepath.Join(namespaces, h.Namespace(host)))
	if err != nil {
		return fmt.Errorf("failed to enter a network namespace: %w", err)
	}
	defer there.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("failed to enter namespace %s: %w", h.Namespace(host), err)
	}
	defer func() {
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Sprintf("failed to leave namespace %s: %v", h.Namespace(host), err))
		}
	}()
	return f()
}
