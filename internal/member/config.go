package member

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrSharedURL is returned if two initial members have the same peer URL.
var ErrSharedURL = errors.New("duplicate peer URL")

// Config configures a Server. A zero field takes its Default constant, if there is one.
//
// A setting is declared by the component that uses it, in a struct that both the component's
// configuration and this one embed. The server passes that struct on as a whole.
type Config struct {
	Hooks
	// Tuning has the settings that logical clusters inherit. They take the defaults of the others.
	Tuning
	membership.Rules
	Policy
	Compatibility

	// Name is this member's name in InitialCluster.
	Name string
	// DataDir is the member's data directory. It is created with mode 0700.
	DataDir string
	// LogDir is a separate directory for the Raft log, typically on a dedicated disk. If empty, the
	// log is in DataDir.
	LogDir string
	// AsEtcd keeps all data below member/ in DataDir, as etcd does, and tolerates other files in
	// DataDir. A directory that was migrated from etcd always has that layout.
	AsEtcd bool
	// FS is the file system that holds DataDir. The default is vfs.Default.
	FS vfs.FS

	// InitialCluster maps the member names of a new cluster to their peer URLs. After the first
	// start, the membership in the data directory takes precedence.
	InitialCluster map[string][]string
	// InitialClusterSet indicates that InitialCluster was configured rather than defaulted. Only
	// then can it change the peer URLs of an existing member; see peerurls.go.
	InitialClusterSet bool
	// PeerURLsInferred indicates that this member's URLs in InitialCluster were derived from its
	// listen addresses. Peers may have to use different ones.
	PeerURLsInferred bool
	// ListenPeerURLs are the peer URLs on which this member listens. They are set if its URLs in
	// InitialCluster come from a member list, which may predate an address change.
	ListenPeerURLs []string
	// ExpectsPeers indicates that the configuration lists, joins or discovers other members, whose
	// absence is therefore a finding.
	ExpectsPeers bool
	// NamesUnknown indicates that the other members' names in InitialCluster are placeholders. Each
	// member publishes its real name when it starts.
	NamesUnknown bool
	// InitialIDs overrides the member IDs that are otherwise derived from peer URLs. ClusterID, if
	// not 0, overrides the derived cluster ID.
	InitialIDs map[string]uint64
	ClusterID  uint64
	// Join, if not nil, makes this member join a running cluster. Only this member's own URLs in
	// InitialCluster are used then. Join is ignored unless the data directory is empty.
	Join *Join
	// ForceNewCluster makes this member the only member of its cluster, keeping its data and IDs.
	// Use it after a permanent loss of quorum. It takes effect only on the first start with it; see
	// forcenewcluster.go.
	ForceNewCluster bool
	// UnsafeNoSync is replica.Config.UnsafeNoSync. Logical clusters do not inherit it.
	UnsafeNoSync bool
	// FollowsEtcd is set if the member starts in an etcd cluster. A feature must then set
	// Extensions.OpenEngine.
	FollowsEtcd bool
	// LeaderPriority makes a leader with a lower priority transfer leadership to this member while
	// this member is healthy; see package members.
	LeaderPriority uint32
	// InitialClusterToken distinguishes clusters that have the same peer URLs.
	InitialClusterToken string
	// Version is Kvorum's release, reported next to the etcd API version. It may be empty.
	Version string
	// AdvertiseClientURLs are the client URLs published in the member list.
	AdvertiseClientURLs []string
	// PeerListeners accept connections from other members. The server closes them.
	PeerListeners []net.Listener
	// Machine describes the process, for health findings.
	Machine monitor.Machine
	// Safeguards is health.Member.Safeguards, except for the archive's location.
	Safeguards map[string]string
	// PeerDialer dials other members. Set its LocalAddr to choose the source address.
	PeerDialer net.Dialer

	// The next settings take effect only through the Feature that reads them, as do Compatibility
	// and the last group of Tuning.

	// Autopilot replaces members that have lost their data and manages the quota.
	Autopilot bool
	// AutopilotIfNew limits Autopilot to a cluster that this member bootstraps, or in which a
	// member has run with autopilot. Autopilot must be set too.
	AutopilotIfNew bool
	// Archive, if set, enables continuous backup of every committed command.
	Archive *archive.Config
	// Witness is the location of a witness for a cluster that has never had one, and otherwise this
	// member's alternative path to the witness; see witnessctl.Config.Location.
	Witness string

	// Fairness configures fair scheduling and rate limits.
	Fairness admission.Fairness
	// Controller admits the requests of all members in the process. The default is NewController.
	Controller *admission.Controller
	// Audit, if set, enables the audit log.
	Audit *audit.Config

	// Limits limits the replica's queues.
	Limits replica.Limits
	// Store configures the state machine. The server overrides its FS, Dir and Logger.
	Store  store.Options
	Logger *slog.Logger

	// apiVersion overrides APIVersion in mixed-version tests.
	apiVersion string
}

// Tuning holds the settings that a machine applies to the root and to each logical cluster. Unless
// noted otherwise, a zero field takes the default of etcd 3.7.
type Tuning struct {
	local.RequestLimits
	admission.ClusterLimits
	space.Limits
	keys.WatchSettings
	access.Authentication
	integrity.CheckSchedule

	// TickInterval is the heartbeat interval. The election timeout is ElectionTicks times
	// TickInterval.
	TickInterval  time.Duration
	ElectionTicks int

	// HoldUpgrade keeps the cluster's feature level from rising while this member runs, so that a
	// rollback to the previous release remains possible. It also prevents the cutover from etcd.
	HoldUpgrade bool

	// MemoryBudgetBytes is the memory that the member may use, or 0 for no limit.
	MemoryBudgetBytes int64

	// SnapshotSendRate limits the total bandwidth of snapshots sent to lagging members, in bytes
	// per second. 0 selects the rate automatically; see snapshotPacer.
	SnapshotSendRate int64

	// WarnApply and WarnRequest are the thresholds for logging a slow apply and a slow request. The
	// defaults are 100 ms and 300 ms.
	WarnApply   time.Duration
	WarnRequest time.Duration

	// KubernetesShares keeps one Kubernetes resource from filling or saturating the store.
	KubernetesShares bool
	// ArchiveTryInterval is the interval of restore tests. 0 means one day; a negative value
	// disables them.
	ArchiveTryInterval time.Duration
	// ReplaceInterval is the minimum time between two replacements by autopilot, or 0.
	ReplaceInterval time.Duration
}

// Compatibility holds the settings that concern the older etcd that the cluster imitates.
type Compatibility struct {
	// EtcdVersion is the release of the etcd that last ran on the data directory, or that a new
	// cluster imitates, such as "3.5.21". It is empty if there is none, or if it is unknown.
	EtcdVersion string
	// StrictAuth and RaiseClusterVersion end the compatibility with an older etcd.
	StrictAuth, RaiseClusterVersion bool
}

// Space returns the settings that limit the size of the database.
func (t *Tuning) Space() space.Limits { return t.Limits }

// Defaults of Config.
const (
	DefaultName            = "default"
	DefaultToken           = "etcd-cluster"
	DefaultPeerURL         = "http://localhost:2380"
	DefaultTickInterval    = 100 * time.Millisecond
	DefaultElectionTicks   = 10
	DefaultMaxRequestBytes = keyspace.DefaultMaxRequestBytes
	DefaultMaxTxnOps       = keyspace.DefaultMaxTxnOps
	// DefaultWatchProgressInterval is etcd's default. MinWatchProgressInterval is the minimum.
	DefaultWatchProgressInterval = 10 * time.Minute
	MinWatchProgressInterval     = 100 * time.Millisecond
	// requestOverheadBytes is the allowance for IDs, the user name and framing that a command may
	// have on top of MaxRequestBytes.
	requestOverheadBytes = 64 << 10
	// LargestRequestBytes is the largest valid Config.MaxRequestBytes.
	LargestRequestBytes = replica.MaxCommandBytes - requestOverheadBytes
)

// WithDefaults returns c with the default of each zero field.
func (c Config) WithDefaults() Config {
	c.FS = cmp.Or(c.FS, vfs.Default)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Name = cmp.Or(c.Name, DefaultName)
	c.DataDir = cmp.Or(c.DataDir, c.Name+".kvorum")
	c.InitialClusterToken = cmp.Or(c.InitialClusterToken, DefaultToken)
	if len(c.InitialCluster) == 0 {
		c.InitialCluster = map[string][]string{c.Name: {DefaultPeerURL}}
	}
	c.TickInterval = cmp.Or(c.TickInterval, DefaultTickInterval)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, DefaultElectionTicks)
	c.MaxRequestBytes = cmp.Or(c.MaxRequestBytes, DefaultMaxRequestBytes)
	c.MaxTxnOps = cmp.Or(c.MaxTxnOps, DefaultMaxTxnOps)
	c.WatchProgressInterval = cmp.Or(c.WatchProgressInterval, DefaultWatchProgressInterval)
	c.WatchProgressInterval = max(c.WatchProgressInterval, MinWatchProgressInterval)
	return c
}

// validate checks the configuration. If first is set, it includes the checks that apply only to a
// first start.
func (c Config) validate(first bool) error {
	if err := c.validateWitness(); err != nil && first {
		return err
	}
	if _, ok := c.InitialCluster[c.Name]; !ok && first {
		return fmt.Errorf("member name %q is not in the initial cluster (%s): set --name to one "+
			"of these names, or add the member to --initial-cluster",
			c.Name, strings.Join(slices.Sorted(maps.Keys(c.InitialCluster)), ", "))
	}
	seen := make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(c.InitialCluster)) {
		urls := c.InitialCluster[name]
		if len(urls) == 0 && first {
			return fmt.Errorf("member %q of the initial cluster has no peer URL", name)
		}
		for _, u := range urls {
			if err := membership.CheckURL(u); err != nil {
				return fmt.Errorf("peer URL of member %q: %w", name, err)
			}
			if other, ok := seen[u]; ok && first {
				return fmt.Errorf("%w: %s is used by both %q and %q: correct --initial-cluster",
					ErrSharedURL, u, other, name)
			}
			seen[u] = name
		}
	}
	for _, u := range c.AdvertiseClientURLs {
		if err := membership.CheckURL(u); err != nil {
			return fmt.Errorf("advertised client URL: %w", err)
		}
	}
	switch {
	case c.TickInterval < time.Millisecond:
		return fmt.Errorf("heartbeat interval is %v, but must be at least 1ms", c.TickInterval)
	case c.ElectionTicks < 2:
		return fmt.Errorf("election timeout is %v, but must be at least twice the heartbeat "+
			"interval of %v",
			time.Duration(c.ElectionTicks)*c.TickInterval, c.TickInterval)
	case c.MaxRequestBytes < 1 || c.MaxTxnOps < 1:
		return errors.New("the maximum request size and the maximum number of transaction " +
			"operations must be positive")
	case c.MaxRequestBytes > replica.MaxCommandBytes-requestOverheadBytes:
		return fmt.Errorf("maximum request size of %d bytes is too large to replicate: it must "+
			"be at most %d", c.MaxRequestBytes,
			replica.MaxCommandBytes-requestOverheadBytes)
	case c.MemoryBudgetBytes != 0 && c.ProcessMemory == nil:
		// A budget that was derived from a container's limit is accepted even if it is too small.
		return sizing.Check(c.MemoryBudgetBytes, c.MaxRequestBytes)
	}
	return nil
}

// validateWitness rejects a witness for a new cluster that could not use it. A single member is
// accepted, because a cluster that grows by --join starts with one.
func (c Config) validateWitness() error {
	if n := len(c.InitialCluster); c.Witness != "" && c.Join == nil && n > 1 &&
		!voting.IsWitnessUseful(n) {
		return usage.Errorf("a witness breaks ties between 2 or 4 members, but the initial "+
			"cluster has %d: remove --witness, or change the number of members", n)
	}
	return nil
}

// MinLeaseTTL returns the minimum lease TTL in seconds. As in etcd, it is 1.5 election timeouts, so
// that a lease can survive a failover.
func (c Config) MinLeaseTTL() int64 {
	ticks := 3 * c.ElectionTicks / 2
	return int64(math.Ceil((time.Duration(ticks) * c.TickInterval).Seconds()))
}

// supportedVersion returns the etcd API version that this member supports.
func (c Config) supportedVersion() store.Version {
	text := cmp.Or(c.apiVersion, local.APIVersion)
	return assert.Must(store.ParseVersion(text)) // text is a constant
}

// ElectionTimeout is the minimum time before followers replace an unresponsive leader.
func (c Config) ElectionTimeout() time.Duration {
	return time.Duration(c.ElectionTicks) * c.TickInterval
}

// members returns the initial members, sorted by ID.
func (c Config) members() []store.Member {
	var out []store.Member
	for name, urls := range c.InitialCluster {
		urls = slices.Sorted(slices.Values(urls))
		m := store.Member{
			ID: membership.ID(urls, c.InitialClusterToken), Name: name, PeerURLs: urls,
		}
		if id, chosen := c.InitialIDs[name]; chosen {
			m.ID = group.MemberID(id)
		}
		if c.NamesUnknown {
			m.Name = ""
		}
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b store.Member) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return out
}

// ids returns the member ID and cluster ID to use on a first start.
func (c Config) ids(members []store.Member) (group.MemberID, uint64) {
	id := membership.ID(slices.Sorted(slices.Values(c.InitialCluster[c.Name])),
		c.InitialClusterToken)
	if given, chosen := c.InitialIDs[c.Name]; chosen {
		id = group.MemberID(given)
	}
	switch {
	case c.Join != nil:
		return group.MemberID(c.Join.ID), c.Join.Cluster
	case c.ClusterID != 0:
		return id, c.ClusterID
	}
	return id, membership.ClusterID(members)
}

// ClusterID returns the ID of a cluster bootstrapped with this initial cluster and token.
func ClusterID(initialCluster map[string][]string, token string) uint64 {
	return membership.ClusterID(Config{
		InitialCluster: initialCluster, InitialClusterToken: token,
	}.WithDefaults().members())
}

// MemberID returns the ID of an initial member with these peer URLs and this token.
func MemberID(peerURLs []string, token string) uint64 {
	return uint64(membership.ID(slices.Sorted(slices.Values(peerURLs)), token))
}
