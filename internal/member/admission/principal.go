package admission

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/netip"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// Root is the Principal.Cluster of the root's clients.
const Root = 0

// Principal identifies the payer for a request or a slot, at three levels: the cluster, the client
// and the connection.
type Principal struct {
	// Cluster is the ID of a logical cluster, or Root.
	Cluster uint64
	// User is the authenticated user, or else the name in the client certificate, or "".
	User string
	// Host is the zero value for a Unix socket and for the Embedded client.
	Host     netip.Addr
	Embedded bool
	// Conn distinguishes the connections of a host.
	Conn uint64
}

func principalOf(cluster uint64, user string, c auth.Client) Principal {
	return Principal{
		Cluster: cluster, User: cmp.Or(user, c.Certificate), Host: c.Addr.Addr(),
		Embedded: c.API == auth.Embedded, Conn: uint64(c.Addr.Port()),
	}
}

// HostAt returns the principal for all connections from the host of a remote address.
func HostAt(remote string) Principal {
	return Principal{Host: auth.NewClient(auth.NoAPI, remote, "").Addr.Addr()}
}

// client returns the part of p that identifies an application: its user, or else its host.
// Connections do not compete with each other, because one application can load them very unequally.
// kube-apiserver has one for each resource type.
func (p Principal) client() Principal {
	if p.User != "" {
		return Principal{Cluster: p.Cluster, User: p.User}
	}
	p.Conn = 0
	return p
}

// String names the client.
func (p Principal) String() string {
	switch {
	case p.User != "":
		return fmt.Sprintf("user %q", p.User)
	case p.Host.IsValid():
		return "host " + p.Host.String()
	}
	return "a local client"
}

// id identifies the client in the same way on all machines.
func (p Principal) id() uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, p.Cluster, p.Embedded, p) // a hash never fails
	return h.Sum64()
}

// Client names the application that has sent an admitted request.
func (t *Ticket) Client() string { return t.principal.client().String() }
