package node

import (
	"cmp"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/api/console"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/pki"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
	"github.com/kvorum/kvorum/internal/telemetry/tracing"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Config configures a Node. Only Server.DataDir is required; the default is a single-member cluster
// that is reachable only from this process.
type Config struct {
	// Server configures the member. The node sets its PeerListeners, PeerTLS, HasQuorum and
	// Observer.
	Server member.Config
	// MigrationMemory holds the process's memory limit, if it is known, for the checks before a
	// migration from etcd.
	MigrationMemory migration.Memory

	// These are the listen URLs. Clients serve gRPC and HTTP, or only gRPC if HTTPClients is set.
	// Peers accept connections from other members. Metrics are additional URLs for metrics, and
	// REST serves raftexample's HTTP API.
	Clients, HTTPClients, Peers, Metrics, REST []*url.URL
	// ClientListeners and PeerListeners are already open, and are served in addition to the URLs.
	// The node closes them, even if Open fails.
	ClientListeners, PeerListeners []net.Listener
	// ReusePort and ReuseAddress set SO_REUSEPORT and SO_REUSEADDR.
	ReusePort, ReuseAddress bool
	// PeerTLS applies to Peers, and ClientTLS to all other URLs.
	ClientTLS, PeerTLS TLS
	// SharedCRLFile, if set, has signed revocation lists, which the members exchange. loadTLS loads
	// them into revocations.
	SharedCRLFile string
	revocations   *pki.Revocations
	// tenant is the name of the member's logical cluster, or "" for the root.
	tenant string

	// GRPC configures the gRPC server for clients.
	GRPC etcd.Settings
	HTTP HTTP
	// Program holds the build information and the level of detail for the metrics.
	Program metrics.Config
	// Flags holds the flags that are set, without credentials, for bug reports.
	Flags map[string]string
	// Setup lets remedies refer to this configuration. The node sets its LogDir.
	Setup health.Setup
	// Reload, if set, reads the configuration again. It returns nil if that is impossible, with
	// monitor.ErrConfigMissing if the file is gone.
	Reload func() (*Config, error)
	// UnappliedSecurity, if set, describes the security settings that have no effect.
	UnappliedSecurity func() []string
	// Tracing configures the export of traces. If it is nil, tracing is disabled.
	Tracing *tracing.Config

	// Entry configures how a member without data bootstraps or joins a cluster.
	Entry Entry
	// HasPeers is set if the flags refer to other members, even if Entry is ignored.
	HasPeers bool
	// Marker is a file outside the data volume, or empty. A member creates it once it has data, and
	// never bootstraps a cluster while it exists.
	Marker string

	// Set is the Kubernetes StatefulSet whose pods are the members, or nil. A member whose pod is
	// removed by a scale-down leaves the cluster, and rejoins as a new member when the pod returns.
	Set *lifecycle.StatefulSet

	// RootPassword, if set, makes the member enable authentication before it serves clients, unless
	// it is enabled already.
	RootPassword string
	// RootPasswordErr is set if the password is invalid. The member then neither bootstraps nor
	// joins a cluster. Autopilot may still replace a member, which has no use for the password.
	RootPasswordErr error

	// Up is nil unless "kvorum up" has started the member.
	Up console.LocalCluster

	logical.Hosting
	// ShareProcessMetrics adds the metrics of the process to those of each logical cluster.
	ShareProcessMetrics bool

	// Removed, if set, replaces the message that is logged when the member is removed from the
	// cluster.
	Removed string
	// StopMax limits the graceful shutdown, for a process that exits afterward. Zero means no
	// limit.
	StopMax time.Duration
}

// TLS configures TLS for either the client URLs or the peer URLs.
type TLS struct {
	// Options holds the certificates and the requirements for client certificates.
	Options tlsconfig.Options
	// Auto generates a self-signed certificate, valid for ValidYears, if none is configured.
	Auto       bool
	ValidYears int
}

// HTTP configures the HTTP endpoints on the client URLs.
type HTTP struct {
	etcdhttp.Settings
	// Gateway enables the gRPC JSON gateway, and Pprof the profiling endpoints.
	Gateway, Pprof bool
	// Profiler serves those endpoints. Package daemon supplies it if Pprof is set.
	Profiler http.Handler
	// ArchiveURL is the archive location, without secrets, for use in suggested commands. If it is
	// empty, the name of the archive's store is used. ArchiveEncrypted is set if those commands
	// also require the archive key.
	ArchiveURL       string
	ArchiveEncrypted bool
}

// Entry configures how a member without data finds its cluster. With the zero value, the member
// bootstraps the cluster in Server.InitialCluster.
type Entry struct {
	// HadData is set if the flags were read for a directory that had data or was unreadable. Those
	// of a first start were then ignored, so an empty directory must not be used.
	HadData bool
	// Existing is set if the cluster in Server.InitialCluster is already running.
	Existing bool
	// AutoJoin makes the member add itself if that cluster is running and does not list it.
	AutoJoin bool
	// Snapshot is a file with the initial data of a cluster that the member bootstraps, or empty.
	Snapshot string
	// BootstrapErr, if set, is the reason why the member must not bootstrap a new cluster.
	BootstrapErr error
	// ListsRemoved is set if Server.InitialCluster may include members that have been removed.
	ListsRemoved bool
	// Expect is the number of members that must discover each other through Source before they
	// bootstrap a cluster.
	Expect int
	Source bootstrap.Source
	// SRV looks up the members of a new cluster in DNS.
	SRV *bootstrap.SRVCluster
	// Discovery looks up the members of a new cluster in a discovery service.
	Discovery *Discovery
	// Join configures joining a running cluster.
	Join Join
	// AskMax limits the total time for querying the other members of Server.InitialCluster about an
	// existing cluster. With zero, only the per-request timeout of package bootstrap applies.
	AskMax time.Duration
}

// Join configures a member that joins a running cluster.
type Join struct {
	// At lists client or peer URLs of members. One reachable URL is sufficient.
	At []string
	// Learner makes the member a permanent learner, which hosts logical clusters without enlarging
	// the quorum.
	Learner bool
	// User and Password are required if the cluster has authentication enabled.
	User, Password string
	// Options configures TLS for https client URLs.
	Options tlsconfig.Options
}

// Discovery configures etcd's discovery protocol, in which the members of a new cluster register in
// the keys of another cluster.
type Discovery struct {
	Token string
	// Client configures the connection to the discovery service.
	Client client.Config
	// Options configures TLS for Client if Secure is set.
	Options tlsconfig.Options
	Secure  bool
	// RequestTimeout limits each request to the discovery service.
	RequestTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.Server.FS = cmp.Or(c.Server.FS, vfs.Default)
	// The list of a pod follows the number of replicas, which may be about to change.
	c.Server.ExpectsPeers = c.HasPeers && c.Set == nil && !c.Entry.AutoJoin
	if c.Set != nil {
		c.Server.Gone = scaledDown(c.Set)
		c.Server.PeerURLsOf = c.Set.PeerURLs(c.Server.InitialCluster[c.Server.Name])
	}
	c.Server.Logger = cmp.Or(c.Server.Logger, slog.New(slog.DiscardHandler))
	return c
}

// WasRemoved reports whether dir belongs to a member that was removed from its cluster. In a pod of
// Config.Set, such a member joins as if it had no data.
func WasRemoved(fs vfs.FS, dir string) bool { return datadir.Removed(fs, dir) }

// Started reports whether dir holds the data of a Kvorum or etcd member. If so, the membership
// comes from that data and Entry is ignored.
func Started(fs vfs.FS, dir string) bool {
	return datadir.Started(fs, dir) || migration.HasEtcdData(fs, dir)
}
