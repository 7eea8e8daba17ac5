package harness

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// Member is a process of a Cluster. Each Start builds the command line from the current fields, so
// a test may change the program, flags, name, directory and addresses of a stopped member.
type Member struct {
	*procs.Member
	Cluster *Cluster
	// The command line is Prefix, Program, Config.Args and Flags. The last value of a flag wins.
	Prefix, Program, Flags []string
	// Initial is the value of --initial-cluster. If it is empty, the flag is omitted.
	Initial []*Member
	// AdvertisedPeer, if set, is the host:port at which other members reach this one.
	AdvertisedPeer string
	// Via, if set, is the URL that the test's clients use instead of ClientURL. Dial, if set,
	// opens their connections.
	Via  string
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// MayExit allows the process to exit on its own. Otherwise, that fails the test.
	MayExit atomic.Bool

	host     int // the index in Config.Network
	logStart int // the size of the log at the last call of MarkLog

	mu        sync.Mutex
	client    *clientv3.Client // guarded by mu
	clientKey clientKey        // guarded by mu
}

// ClientURL returns the URL on which the member listens for clients.
func (m *Member) ClientURL() string { return m.Cluster.URL(m.Client) }

// PeerURL returns the member's advertised peer URL.
func (m *Member) PeerURL() string { return m.Cluster.URL(cmp.Or(m.AdvertisedPeer, m.Peer)) }

// Endpoint returns the URL to which the test's clients connect.
func (m *Member) Endpoint() string { return cmp.Or(m.Via, m.ClientURL()) }

// IdentityArgs returns the flags that a server shares with the commands that restore its data.
func (m *Member) IdentityArgs() []string {
	args := []string{
		"--name=" + m.Name, "--data-dir=" + m.Dir, "--initial-advertise-peer-urls=" + m.PeerURL(),
	}
	if len(m.Initial) > 0 {
		args = append(args, "--initial-cluster="+InitialCluster(m.Initial...))
	}
	return args
}

// EtcdArgs returns the member's name, directory and addresses as flags of etcd and Kvorum.
func (m *Member) EtcdArgs() []string {
	return append(m.IdentityArgs(), "--listen-peer-urls="+m.Cluster.URL(m.Peer),
		"--listen-client-urls="+m.ClientURL(), "--advertise-client-urls="+m.ClientURL())
}

// Start starts the process without waiting for it. The flags apply to this start only.
func (m *Member) Start(flags ...string) error {
	m.Command = slices.Concat(m.Prefix, m.Program, m.Cluster.Args(m), m.Flags)
	if network := m.Cluster.Network; network != nil {
		return network.Within(m.host, func() error { return m.Member.Start(flags...) })
	}
	return m.Member.Start(flags...)
}

// AwaitReady waits until the process logs that it is ready to serve clients.
func (m *Member) AwaitReady() {
	m.Cluster.T.Helper()
	ctx, cancel := within(m.Cluster.Ctx, m.Cluster.Poll.Timeout)
	defer cancel()
	Must(m.Cluster.T, m.Ready(ctx))
}

// AwaitExit waits until the process has exited, and returns its exit status.
func (m *Member) AwaitExit() int {
	m.Cluster.T.Helper()
	ctx, cancel := within(m.Cluster.Ctx, m.Cluster.Poll.Timeout)
	defer cancel()
	status, err := m.ExitStatus(ctx)
	Must(m.Cluster.T, err)
	return status
}

// RunToExit starts a process that is expected to exit, and returns its exit status.
func (m *Member) RunToExit(flags ...string) int {
	m.Cluster.T.Helper()
	defer m.MayExit.Store(m.MayExit.Swap(true))
	Must(m.Cluster.T, m.Start(flags...))
	return m.AwaitExit()
}

// Logged returns the output of all runs since the last call of MarkLog.
func (m *Member) Logged() string {
	text, _ := os.ReadFile(m.Log) // it does not exist before the first start
	return string(text[m.logStart:])
}

// MarkLog hides the output so far from Logged and AwaitLog.
func (m *Member) MarkLog() { m.logStart += len(m.Logged()) }

// AwaitLog waits until Logged contains a text.
func (m *Member) AwaitLog(text string) {
	m.Cluster.T.Helper()
	m.Cluster.UntilTrue(fmt.Sprintf("%s logs %q", m.Name, text), func() bool {
		return strings.Contains(m.Logged(), text)
	})
}
