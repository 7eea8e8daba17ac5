package member

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/group"
)

// Hooks are the callbacks through which a member uses the process that runs it. All are optional,
// and must be safe for concurrent use.
type Hooks struct {
	// DecideCorrupt, if set, is called if the database is too corrupt to be opened. If it returns
	// nil, which requires hasPeers, the member votes without a database until it is repaired.
	DecideCorrupt func(cause error, hasPeers bool) error
	// CreateDatabase, if set, creates the database of a new cluster instead of an empty one.
	CreateDatabase func(dir string, pos group.Position, members []store.Member) error
	// HasQuorum, if set, reports whether the member at peerURLs has a quorum. ForceNewCluster is
	// rejected while any member has one.
	HasQuorum func(ctx context.Context, peerURLs []string) bool

	// Gone, if set, returns a predicate that identifies permanently decommissioned members by name.
	// The leader removes those that have not removed themselves.
	Gone func(context.Context) (func(name string) bool, error)
	// CheckRemoval, if set, can reject the removal of the member with a name.
	CheckRemoval func(ctx context.Context, name string, running bool) error
	// CheckReplacement is membership.Manager.CheckReplacement.
	CheckReplacement func(ctx context.Context, leaving store.Member, now bool) error
	// PeerURLsOf, if set, returns further peer URLs at which the named member may be running.
	PeerURLsOf func(name string) []string

	// PeerTLS returns the TLS configuration for dialing https peer URLs. It is nil if peer TLS is
	// not configured.
	PeerTLS func() *tls.Config
	// TrackPeerTLS, if set, is transport.Config.WrapTLS for all long-lived connections to peers.
	TrackPeerTLS func(net.Conn, tls.ConnectionState) net.Conn
	// RevocationLists, if set, returns the certificate revocation lists for a snapshot, in DER.
	RevocationLists func() [][]byte
	// Next, if set, checks and returns the configuration with which the member would restart.
	Next func() (Config, error)

	// ProcessMemory, if set, returns the memory that the process uses, not counting garbage. Set it
	// only if the member has the process to itself. Otherwise the member adds up its components.
	ProcessMemory func() int64
	// MemoryBudget, if set, returns the current value of Config.MemoryBudgetBytes, which changes
	// with the container's limit. It must be cheap, and requires ProcessMemory.
	MemoryBudget func() int64
	// Observer, if set, receives timing measurements.
	Observer local.Observer
	// Unrepairable is integrity.Config.Unrepairable.
	Unrepairable func(error)
}
