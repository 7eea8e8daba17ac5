package node

import (
	"context"
	"net"

	"github.com/kvorum/kvorum/internal/api/console"
	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/member"
)

// tenants is the process's part in logical clusters, as the rest of this package uses it.
// logical.go has the implementation, and logical.Machine describes the methods.
type tenants interface {
	// Divert takes the tenants' connections from the client ports, and Start those of their peers,
	// which begin with PeerMark.
	Divert(net.Conn) func(net.Conn)
	PeerMark() string
	Start(peers []net.Listener)

	// RootFeature and Attach connect the root's member, while it opens and once it is open.
	RootFeature(*member.Assembly) error
	Attach(*member.Server, *backup.Archiver)
	// Joined returns the channel that admits the root's clients. It is closed after root.Ready.
	Joined(root *member.Server) <-chan struct{}
	// Register adds the services of logical clusters to the root's APIs.
	Register(root *member.Server, d *servers, pages *etcdhttp.Config, page *console.Config)

	Positions() map[uint64]bootstrap.ClusterPosition
	HasClusters() bool
	HasTenants() bool
	HasData() bool
	HasCurrentCopies() bool
	Leave(ctx context.Context, gone func(machine string) bool) error
	Close()
}

// noTenants implements tenants for a node that hosts none, such as the member of a logical cluster.
type noTenants struct{}

func (noTenants) Divert(net.Conn) func(net.Conn) { return nil }

func (noTenants) PeerMark() string { return "" }

func (noTenants) Start([]net.Listener) {}

func (noTenants) RootFeature(*member.Assembly) error { return nil }

func (noTenants) Attach(*member.Server, *backup.Archiver) {}

func (noTenants) Joined(root *member.Server) <-chan struct{} { return root.Ready() }

func (noTenants) HasClusters() bool { return false }

func (noTenants) HasTenants() bool { return false }

func (noTenants) HasData() bool { return false }

func (noTenants) HasCurrentCopies() bool { return false }

func (noTenants) Close() {}

func (noTenants) Register(*member.Server, *servers, *etcdhttp.Config, *console.Config) {}

func (noTenants) Positions() map[uint64]bootstrap.ClusterPosition { return nil }

func (noTenants) Leave(context.Context, func(string) bool) error { return nil }
