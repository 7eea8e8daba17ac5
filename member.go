package kvorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// probeTimeout is how long a member without data waits for the other initial members to respond. It
// is short because a test may open them later in the same process.
const probeTimeout = 500 * time.Millisecond

// Member is a running member. Its methods are safe for concurrent use.
type Member struct {
	cfg  *Config
	node *node.Node

	mu      sync.Mutex
	client  *clientv3.Client
	stopped bool // Close has closed the client

	once   sync.Once
	closed error
}

// Open starts a member in cfg.DataDir. It resumes from existing data, or initializes an empty
// directory. It returns once the member accepts requests; they block until there is a leader (see
// [Member.Ready]). The member takes ownership of the listeners in cfg even if Open fails.
func Open(cfg Config) (*Member, error) { return OpenContext(context.Background(), cfg) }

// OpenContext is like [Open], and fails if ctx is done first. With autopilot, a member without data
// waits for the other members without a time limit. ctx has no effect after OpenContext returns.
func OpenContext(ctx context.Context, cfg Config) (*Member, error) {
	cfg.DataDir = osfile.Resolve(cfg.DataDir)
	cfg.PeerTLS, cfg.ClientTLS = cfg.PeerTLS.resolved(), cfg.ClientTLS.resolved()
	settings, err := cfg.node()
	if err != nil {
		for _, l := range append(cfg.PeerListeners, cfg.ClientListeners...) {
			_ = l.Close()
		}
		return nil, fmt.Errorf("kvorum: %w", err)
	}
	n, err := node.Open(ctx, *settings)
	if err != nil {
		return nil, openError{err}
	}
	cfg.AdvertiseClientURLs = slices.Clone(cfg.AdvertiseClientURLs)
	m := &Member{cfg: &cfg, node: n}
	if m.client, err = m.NewClient(clientv3.Config{}); err != nil {
		return nil, errors.Join(fmt.Errorf("kvorum: failed to create in-process client: %w", err),
			n.Close())
	}
	return m, nil
}

// openError wraps an error from node.Open and replaces the flag names in its message with Config
// fields.
type openError struct{ err error }

func (e openError) Error() string { return "kvorum: " + fields.Replace(e.err.Error()) }
func (e openError) Unwrap() error { return e.err }

// fields maps flag names to the corresponding Config fields.
var fields = strings.NewReplacer(
	"--initial-cluster-token", "Config.InitialClusterToken",
	"--initial-cluster", "Config.InitialCluster", "--join", "Config.Join",
	"--data-dir", "Config.DataDir", "--name", "Config.Name",
	"--cert-file and related flags", "Config.ClientTLS",
	"--peer-cert-file and related flags", "Config.PeerTLS",
	"--trusted-ca-file, --cert-file and --client-cert-file", "Config.ClientTLS",
)

func (c Config) check() error {
	if c.DataDir == "" {
		return errors.New("Config.DataDir is required")
	}
	if c.ElectionTimeout > 0 && c.ElectionTimeout < 2*cmp.Or(c.HeartbeatInterval,
		member.DefaultTickInterval) {
		return fmt.Errorf(
			"Config.ElectionTimeout is %v, but must be at least two heartbeat intervals",
			c.ElectionTimeout)
	}
	peerURLs := c.InitialCluster[cmp.Or(c.Name, member.DefaultName)]
	return cmp.Or(c.PeerTLS.check("PeerTLS", c.PeerListeners, peerURLs),
		c.ClientTLS.check("ClientTLS", c.ClientListeners, c.AdvertiseClientURLs))
}

// node validates c and converts it to a node.Config.
func (c Config) node() (*node.Config, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	n, notices, err := config.Embedded(c.DataDir, c.Flags)
	if err != nil {
		return nil, fmt.Errorf("invalid Config.Flags: %w", err)
	}
	s := &n.Server
	if s.Logger = c.Logger; s.Logger != nil {
		for _, notice := range notices {
			notice.Log(s.Logger)
		}
	}
	s.Name, s.AdvertiseClientURLs = cmp.Or(c.Name, member.DefaultName), c.AdvertiseClientURLs
	s.InitialCluster, s.InitialClusterSet = c.InitialCluster, len(c.InitialCluster) > 0
	s.InitialClusterToken, s.Witness = c.InitialClusterToken, c.Witness
	s.TickInterval = cmp.Or(c.HeartbeatInterval, member.DefaultTickInterval)
	s.ElectionTicks = int(c.ElectionTimeout / s.TickInterval)
	s.MaxRequestBytes, s.MemoryBudgetBytes = c.MaxRequestBytes, c.MemoryBudgetBytes
	s.HoldUpgrade, s.Tuning.ClientCertAuth = c.HoldUpgrade, c.ClientTLS.TrustedCAFile != ""
	if c.Fatal == nil {
		c.Fatal = func(err error) { panic(err) }
	}
	s.Store.Fatal, s.Unrepairable = c.Fatal, c.Fatal

	n.PeerListeners, n.PeerTLS = c.PeerListeners, node.TLS{Options: c.PeerTLS.options()}
	n.ClientListeners, n.ClientTLS = c.ClientListeners, node.TLS{Options: c.ClientTLS.options()}
	// Autopilot replaces a member that has lost its data at the URLs in the member list.
	needsOwnURL := len(c.Join) > 0 && !n.Entry.HadData && !s.Autopilot
	if needsOwnURL && len(c.InitialCluster[s.Name]) == 0 {
		return nil, fmt.Errorf("Config.Join requires this member's peer URL: "+
			"add the name %q to Config.InitialCluster", s.Name)
	}
	n.HasPeers = len(c.InitialCluster) > 1 || len(c.Join) > 0
	n.Entry = node.Entry{
		Join: node.Join{At: c.Join, Options: c.outgoingTLS()}, AskMax: probeTimeout,
		HadData: n.Entry.HadData,
	}
	return n, nil
}

// outgoingTLS returns the options for connections to the client URLs of other members.
func (c Config) outgoingTLS() tlsconfig.Options {
	options := c.ClientTLS.options()
	options.AllowedCNs = nil // they are the names of clients, not of servers
	options.AddedCAFile = c.PeerTLS.TrustedCAFile
	return options
}

// Ready is closed once a leader is known and the member has applied every write that was
// acknowledged before it started.
func (m *Member) Ready() <-chan struct{} { return m.node.Ready() }

// Done is closed when the member has stopped: after Close, a RaftAdmin Shutdown request, a failure
// or its removal from the cluster. Err returns the reason.
func (m *Member) Done() <-chan struct{} { return m.node.Done() }

// Err returns the error that stopped the member. It is nil while the member runs and after Close.
func (m *Member) Err() error { return m.node.Err() }

// ID returns the member ID, as shown in the member list.
func (m *Member) ID() uint64 { return m.node.ID() }

// Close transfers leadership if possible, fails requests in flight, releases the data directory and
// the listeners, and stops the member's goroutines. Repeated calls return the same result.
func (m *Member) Close() error {
	m.once.Do(func() {
		m.closed = m.node.Close()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.stopped = true
		if err := m.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
			m.closed = errors.Join(m.closed, err)
		}
	})
	return m.closed
}
