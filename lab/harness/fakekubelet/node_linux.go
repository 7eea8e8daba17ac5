package fakekubelet

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
)

// Image is a container image: either one binary or an unpacked root file system.
type Image struct {
	// Program is the path of a static binary. It is mounted at /NAME and is the entry point.
	Program string
	// Root, if set instead of Program, is the directory with the image's files. Mount points are
	// created in it. Its containers must have a command, which is looked up in the PATH of Env.
	Root string
	// User is the default user ID.
	User int
	// Env is added to the environment of every container of the image.
	Env []string
}

// Node runs pods. Its methods are safe for concurrent use.
type Node struct {
	dir    string
	images map[string]Image

	mu   sync.Mutex
	pods int // total pods started; guarded by mu
}

// maxPods limits the total number of pods that a node starts, because addresses are not reused.
const maxPods = 250 * 250

// NewNode returns a node that writes pod logs to dir and runs the given images, keyed by name.
func NewNode(dir string, images map[string]Image) (*Node, error) {
	return &Node{dir: dir, images: images}, os.MkdirAll(filepath.Join(dir, "root"), 0o755)
}

// allocate returns a number and an address for a new pod.
func (n *Node) allocate() (int, netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pods == maxPods {
		return 0, netip.Addr{}, fmt.Errorf("the node has reached its limit of %d pods", maxPods)
	}
	n.pods++
	return n.pods, netip.AddrFrom4([4]byte{
		10, 1, byte(1 + n.pods/250), byte(1 + n.pods%250),
	}), nil
}

// Log returns the path of the file with a pod's output, across all restarts.
func (n *Node) Log(namespace, pod string) string {
	return filepath.Join(n.dir, namespace+"."+pod+".log")
}
