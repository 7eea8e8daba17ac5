package updir

import (
	"encoding/json"
	"net"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// DefaultDir is the default directory of the cluster.
	DefaultDir = "kvorum-data"
	// MaxNodes is the maximum cluster size. More than nine voters do not make a cluster safer.
	MaxNodes = 9
	// MaxLifetimeNodes limits the number of nodes in a layout, including removed ones.
	MaxLifetimeNodes = 64

	// LayoutFile holds the Layout, in the format LayoutFormat.
	LayoutFile   = "up.json"
	LayoutFormat = 1
	// AddressFile holds the path of the control socket.
	AddressFile = "up.control"
)

// Layout has the names and the addresses of the members.
type Layout struct {
	Format int    `json:"format"`
	Token  string `json:"token"`
	Nodes  []Node `json:"nodes"`
}

// Node is one member. Client and Peer are "host:port".
type Node struct {
	Name   string `json:"name"`
	Client string `json:"client"`
	Peer   string `json:"peer"`
	// Joined is set if the node was added to a running cluster. Removed is set if it has left the
	// cluster; its name is not reused.
	Joined  bool `json:"joined,omitempty"`
	Removed bool `json:"removed,omitempty"`
}

// ClientURL returns the URL for clients.
func (n Node) ClientURL() string { return "http://" + n.Client }

// PeerURL returns the URL for other members.
func (n Node) PeerURL() string { return "http://" + n.Peer }

// ClientURLs returns the URLs of the nodes that have not been removed.
func (l *Layout) ClientURLs() []string {
	var urls []string
	for _, n := range l.Nodes {
		if !n.Removed {
			urls = append(urls, n.ClientURL())
		}
	}
	return urls
}

// Present returns the indexes of the nodes that have not been removed.
func (l *Layout) Present() []int {
	var out []int
	for i, n := range l.Nodes {
		if !n.Removed {
			out = append(out, i)
		}
	}
	return out
}

// Endpoints returns the client URLs of the cluster in dir, or nil if there is no cluster.
func Endpoints(dir string) []string {
	var l Layout
	if Read(dir, &l) != nil {
		return nil
	}
	return l.ClientURLs()
}

// MaxFileBytes limits the files that describe a local cluster.
const MaxFileBytes = 1 << 20

// Read reads the layout of the cluster in dir into a Layout, or into a struct that embeds one. The
// error matches fs.ErrNotExist if there is no cluster.
func Read(dir string, into interface{ common() *Layout }) error {
	path := filepath.Join(dir, LayoutFile)
	data, err := bounded.ReadFile(path, MaxFileBytes)
	if err != nil {
		return err
	}
	l := into.common()
	if err := json.Unmarshal(data, into); err != nil {
		return usage.Errorf("%s is corrupt (%w): restore it, or start another cluster with --dir",
			path, err)
	}
	if l.Format > LayoutFormat {
		return usage.Errorf("%s has format %d, but this binary supports only up to %d: use "+
			"a newer kvorum",
			path, l.Format, LayoutFormat)
	}
	return l.validate(path)
}

func (l *Layout) common() *Layout { return l }

func (l *Layout) validate(path string) error {
	bad := l.Format != LayoutFormat || l.Token == "" || len(l.Present()) == 0 ||
		len(l.Present()) > MaxNodes || len(l.Nodes) > MaxLifetimeNodes
	for _, n := range l.Nodes {
		for _, address := range []string{n.Client, n.Peer} {
			if _, _, err := net.SplitHostPort(address); err != nil {
				bad = true
			}
		}
		bad = bad || n.Name == "" || n.Name != filepath.Base(n.Name)
	}
	if bad {
		return usage.Errorf("%s is corrupt: restore it, or start another cluster with --dir", path)
	}
	return nil
}

// IsRunning reports whether kvorum up runs in dir.
func IsRunning(dir string) bool {
	address, err := bounded.ReadFile(filepath.Join(dir, AddressFile), MaxFileBytes)
	if err != nil {
		return false
	}
	conn, err := net.Dial("unix", strings.TrimSpace(string(address)))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}
