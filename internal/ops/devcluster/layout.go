package devcluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// DefaultNodes is the default initial size of the cluster.
	DefaultNodes = 3
	// maxPortTries is the number of port pairs that are tried for a node.
	maxPortTries = 200

	loopback = "127.0.0.1"
)

// layout is the cluster description that kvorum up saves in its directory, so that the cluster
// restarts with the same names and addresses.
type layout struct {
	updir.Layout
	// Archive applies to all members.
	Archive Archive `json:"archive,omitzero"`
	// Witness is the location of the witness, LocalWitness, or "" for none.
	Witness string `json:"witness,omitempty"`
	// Autopilot is set in a new cluster, but not in one that an older release created.
	Autopilot bool `json:"autopilot,omitempty"`
	// KubernetesShares is likewise set only in a new cluster.
	KubernetesShares bool `json:"kubernetesShares,omitempty"`
}

// others returns the client URLs of all nodes except node i.
func (l *layout) others(i int) []string {
	return slices.DeleteFunc(l.ClientURLs(), func(u string) bool {
		return u == l.Nodes[i].ClientURL()
	})
}

// initialCluster returns the value of --initial-cluster: the nodes that bootstrapped the cluster,
// even if they were removed later.
func (l *layout) initialCluster() string {
	var parts []string
	for _, n := range l.Nodes {
		if !n.Joined {
			parts = append(parts, n.Name+"="+n.PeerURL())
		}
	}
	return strings.Join(parts, ",")
}

// quorum returns the number of members that must be running. It ignores the witness, which
// denies its vote to a member that has missed writes.
func (l *layout) quorum() int { return len(l.Present())/2 + 1 }

// nodePrefix followed by a number forms a node's name.
const nodePrefix = "node"

func nodeName(number int) string { return nodePrefix + strconv.Itoa(number) }

// find returns the index of the node with the given name or number.
func (l *layout) find(name string) (int, error) {
	var names []string
	for i, n := range l.Nodes {
		if n.Removed {
			continue
		}
		if name == n.Name || nodePrefix+name == n.Name {
			return i, nil
		}
		names = append(names, n.Name)
	}
	return 0, usage.Errorf("unknown node %q: specify one of %s, leader, follower or all", name,
		strings.Join(names, ", "))
}

// readLayout returns an error that matches fs.ErrNotExist if dir has no cluster.
func readLayout(dir string) (*layout, error) {
	l := new(layout)
	return l, updir.Read(dir, l)
}

// write replaces the layout file atomically and durably. The members' data is unusable without it.
func (l *layout) write(dir string) error {
	data, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return err
	}
	temporary := filepath.Join(dir, updir.LayoutFile+".tmp")
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append(data, '\n'))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return disk.Rename(vfs.Default, temporary, filepath.Join(dir, updir.LayoutFile))
}

// openLayout returns the layout of the cluster in dir, and creates one if there is none. prepareDir
// must have been called. nodes is the required number of nodes, or 0 for any. free reports whether
// an address is available.
func openLayout(
	dir string, nodes, basePort int, free func(address string) bool,
) (*layout, error) {
	l, err := readLayout(dir)
	switch {
	case err == nil:
		if have := len(l.Present()); nodes != 0 && nodes != have {
			return nil,
				usage.Errorf("the cluster in %s has %d nodes, not %d: omit --nodes, resize the "+
					"running cluster with \"kvorum up add\" and \"kvorum up remove\", or start "+
					"another cluster with --dir",
					dir, have,
					nodes)
		}
		return l, l.checkFree(dir, free)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	nodes = cmp.Or(nodes, DefaultNodes)
	if l, err = newLayout(nodes, basePort, free); err != nil {
		return nil, err
	}
	if err := l.write(dir); err != nil {
		return nil, usage.Errorf("cannot write to %s: %w", dir, err)
	}
	return l, nil
}

// prepareDir creates dir, and rejects a directory that contains unrelated files. A lock or socket
// left by an earlier attempt is allowed.
func prepareDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return usage.Errorf("cannot create directory %s: %w: specify another directory with --dir",
			dir, err)
	}
	if _, err := os.Stat(filepath.Join(dir, updir.LayoutFile)); err == nil ||
		diskerr.IsTemporary(err) {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return usage.Errorf("cannot read directory %s: %w: specify another directory with --dir",
			dir, err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "up.") {
			return usage.Errorf("directory %s contains unrelated files (%s): specify an empty "+
				"directory with --dir", dir, e.Name())
		}
	}
	return nil
}

func newLayout(nodes, basePort int, free func(string) bool) (*layout, error) {
	token := make([]byte, 8)
	rand.Read(token) // never fails
	l := &layout{Layout: updir.Layout{
		Format: updir.LayoutFormat, Token: "kvorum-up-" + hex.EncodeToString(token),
	}}
	l.Autopilot, l.KubernetesShares = true, true
	taken := make(map[int]bool)
	for i := range nodes {
		port, err := pickPorts(firstPort(i, basePort), taken, free)
		if err != nil {
			return nil, err
		}
		l.Nodes = append(l.Nodes, updir.Node{
			Name:   nodeName(i + 1),
			Client: net.JoinHostPort(loopback, strconv.Itoa(port)),
			Peer:   net.JoinHostPort(loopback, strconv.Itoa(port+1)),
		})
	}
	return l, nil
}

// portNote returns a message that lists the members that are not on their expected ports, or "" if
// there are none. taken lists the addresses that were in use.
func (l *layout) portNote(dir string, basePort int, isNew bool, taken []string) string {
	var instead []string
	for _, i := range l.Present() {
		if n := l.Nodes[i]; n.Client != net.JoinHostPort(loopback,
			strconv.Itoa(firstPort(i, basePort))) {
			instead = append(instead, n.Name+" listens on "+n.ClientURL())
		}
	}
	switch where := strings.Join(instead, ", "); {
	case where == "":
		return ""
	case isNew:
		return strings.Join(taken, ", ") + " already in use: " + where
	case basePort != 0:
		return "the cluster in " + dir +
			" keeps its existing ports (--base-port applies only to a new cluster): " + where
	}
	return ""
}

// firstPort returns the preferred client port of node i, counted from 0. The peer port is the next
// one. Without a base port, these are the ports of etcd's Procfile: 2379, 22379, 32379, and so on.
func firstPort(i, basePort int) int {
	switch {
	case basePort != 0:
		return basePort + 2*i
	case i == 0:
		return 2379
	case i < 6:
		return 2379 + 10000*(i+1)
	}
	return 2379 + 100*i
}

// pickPorts returns the first port of a free pair, searching from first in steps of two.
func pickPorts(first int, taken map[int]bool, free func(string) bool) (int, error) {
	for port := first; port < first+2*maxPortTries && port < 65535; port += 2 {
		if !taken[port] && !taken[port+1] && free(net.JoinHostPort(loopback, strconv.Itoa(port))) &&
			free(net.JoinHostPort(loopback, strconv.Itoa(port+1))) {
			taken[port], taken[port+1] = true, true
			return port, nil
		}
	}
	return 0, usage.Errorf(
		"no pair of free ports found starting at %d: specify another --base-port", first)
}

// checkFree returns an error if one of the saved addresses is in use.
func (l *layout) checkFree(dir string, free func(string) bool) error {
	for _, n := range l.Nodes {
		if n.Removed {
			continue
		}
		for kind, address := range map[string]string{"client": n.Client, "peer": n.Peer} {
			if !free(address) {
				return usage.Errorf("the %s address %s of %s in %s is already in use: stop the "+
					"process that listens on it, or start another cluster with --dir", kind,
					address, n.Name, dir)
			}
		}
	}
	return nil
}
