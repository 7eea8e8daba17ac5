package fakekubelet

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// NodeAddress is the node's address as seen from its pods.
	NodeAddress = "10.1.0.1"
	// services is the service address range, which is routed to the node itself.
	services = "10.0.0.0/16"
	bridge   = "pods"
	// bridgeHardware is a fixed MAC address. Without it, the bridge adopts the lowest address of
	// its ports, and each change disconnects the other pods for half a minute.
	bridgeHardware = "02:00:00:00:00:01"
	// thisNetwork is the network namespace of the calling thread.
	thisNetwork = "/proc/thread-self/ns/net"
)

// ip runs commands in one ip process. files are available as /proc/self/fd/3 and up.
func ip(files []*os.File, commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	cmd.ExtraFiles = files
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// newNetwork creates a network namespace and runs f in it, along with any processes that f starts.
// f receives the original namespace.
func newNetwork(f func(home *os.File) error) (made *os.File, err error) {
	runtime.LockOSThread()
	home, err := os.Open(thisNetwork)
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	defer home.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return nil, fmt.Errorf("failed to create network namespace: %w", err)
	}
	made, err = os.Open(thisNetwork)
	if err == nil {
		err = f(home)
	}
	// If the thread cannot return to its namespace, it stays locked so that it is not reused.
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		return nil, errors.Join(err, back)
	}
	runtime.UnlockOSThread()
	if err != nil && made != nil {
		_ = made.Close()
	}
	return made, err
}

// connect creates a pod's network namespace and attaches it to the bridge.
func connect(link, address string) (*os.File, error) {
	network, err := newNetwork(func(home *os.File) error {
		return ip([]*os.File{home}, "link set lo up",
			"link add eth0 type veth peer name "+link+" netns /proc/self/fd/3",
			"addr add "+address+"/16 dev eth0",
			"link set eth0 up",
			"route add default via "+NodeAddress)
	})
	if err != nil {
		return nil, err
	}
	return network, ip(nil, "link set "+link+" master "+bridge+" up")
}
