package fakekubelet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Host is a network namespace that outlives its pods, like the network of a separate machine.
type Host struct {
	// Address is the host's IP address.
	Address netip.Addr
	network *os.File
}

// NewHost creates a host and attaches it to the node's bridge.
func (n *Node) NewHost() (*Host, error) {
	number, address, err := n.allocate()
	if err != nil {
		return nil, err
	}
	network, err := connect(fmt.Sprintf("host%d", number), address.String())
	return &Host{Address: address, network: network}, err
}

// Dial opens a TCP connection from the host, so a loopback address refers to the host itself.
// address must be an IP address and a port.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	runtime.LockOSThread()
	home, err := os.Open(thisNetwork)
	if err == nil {
		defer home.Close()
		err = unix.Setns(int(h.network.Fd()), unix.CLONE_NEWNET)
	}
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	// If the thread cannot return to its namespace, it stays locked so that it is not reused.
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		return nil, errors.Join(err, back)
	}
	runtime.UnlockOSThread()
	return conn, err
}
