package host

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
)

// Defaults of Config.
const (
	DefaultAddress = "localhost:50051"
	DefaultDataDir = "data/"
)

// Config configures a Member. ID and State are required.
type Config struct {
	// ID is the member's name. It must be unique in the group.
	ID string
	// Address is the host:port at which other members and clients reach this member. It may change
	// from one start to the next; see Join.
	Address string
	// Listen is the listen address, if it differs from Address. For example, ":50051" listens on
	// all interfaces.
	Listen string
	// ClientListen, if set, is a second listen address for the application's clients. Services and
	// HTTPHandlers are then served only there, and replication, administration, backups and metrics
	// only at Address. Both serve /readyz. Clients must list these addresses, because they cannot
	// discover them.
	ClientListen string
	// MonitoringListen, if set, is an address at which Member.Monitoring is served without TLS, for
	// probes and scrapers that have no certificate.
	MonitoringListen string
	// DataDir contains one subdirectory for each member, named after its ID. It is created if
	// necessary. Open resolves relative paths, here and in TLS, so a later change of the working
	// directory has no effect.
	DataDir string
	// Bootstrap makes this the first member of a new group. It is ignored if the member already has
	// a group. However, a member that has lost its data directory bootstraps a second group, and
	// stops with ErrSecondGroup only when a member of the old group contacts it. BootstrapExpect
	// does not have this risk. Neither creates a group while Archive has the backup of another.
	Bootstrap bool
	// BootstrapExpect lets all members use the same configuration on every start, except for ID and
	// Address. Set it to the initial number of voters, and list all members in Join. A member
	// without a group joins the group that it finds there, for example after losing its data
	// directory. A new group forms only if every address responds, none has a group, and exactly
	// this many members are waiting. Their state machines must have the same initial state.
	BootstrapExpect int
	// Join lists addresses of members, and may include this member's own. A DNS name stands for all
	// of its records. A member without a group sends join requests until it has been added; with
	// neither Bootstrap nor Join, it waits to be added. A member with a group searches these
	// addresses for members that have moved, which is necessary if all addresses change at once. It
	// never joins another group: if one runs there, it logs an error and sets the metric
	// kvorum_host_other_group_members.
	Join []string
	// Learner makes the member join as a non-voting learner.
	Learner bool

	// Witness is the location of a witness, which lets a group of two or four voters survive the
	// loss of half of them. It is added if the group has never had one, as soon as the group has
	// two or four voters. Afterward, it is only this member's alternative path to the same record;
	// see Member.ReplaceWitness. Every member of a group with a witness needs a WitnessProvider.
	Witness         string
	WitnessProvider WitnessProvider

	// State is the replicated state machine: InMemory, OnDisk or OnEngine.
	State State
	// HoldUpgrade keeps a rollback possible: while any member runs with it, the group's application
	// version (see Versioned) and the feature level of this package do not rise. Restart the member
	// without it to complete an upgrade. A new group starts at the versions of its first program,
	// also with HoldUpgrade. Feature levels below 3, that of release 0.6.0, are not held.
	HoldUpgrade bool
	// SkipDivergenceCheck exempts this member from the comparison described at ErrDiverged. Set it
	// on a learner that deliberately runs a different state machine, or on all members if
	// equivalent results or values can have different encodings, as with gob.
	SkipDivergenceCheck bool
	// Archive, if set, enables continuous backup of every command. All members of a group must use
	// the same location, and no other group may use it. Only the Store field is required: use
	// archive.OpenDirectory, or Open in package replica/archive/place for S3. Recall restores the
	// state at any point in time.
	Archive *archive.Config
	// Records makes this member write the archive even if it is not the leader. It is meant for a
	// dedicated backup learner. The other members must then have no Archive.
	Records bool
	// RestoreTestInterval, if positive, is the time between restore tests on the member that writes
	// the archive. A test reads and verifies every object that a restore of the latest state needs.
	// The Status of Member.Archive has the result. By default, tests run daily if RestoreTestState
	// is set, and otherwise never. A negative value disables them.
	RestoreTestInterval time.Duration
	// RestoreTestState, if set, makes restore tests also run the application's code. It returns a
	// new, empty state machine of the same kind as State. A test restores the archive into it, in
	// the data directory, and compares it with the group as described at ErrDiverged. It runs
	// concurrently with State and repeats past commands, so it must share no data with State and
	// have no external effects. It needs memory or disk space for a second copy of the state.
	RestoreTestState func() State

	// ForceNewCluster recovers from a permanent loss of quorum: this member keeps its data and
	// becomes the only member of a new group. Writes that it has not received are lost. The other
	// members stop with ErrLeftBehind if they return, and must join with an empty data directory.
	// Open fails with ErrHasQuorum if enough members respond to form a quorum. The option takes
	// effect once, and again only after a start without it.
	ForceNewCluster bool
	// RestoreSnapshot is the path of a file written by Member.Backup. The member restores it into
	// its empty data directory and bootstraps a new group, regardless of Bootstrap and Join. Set it
	// on one member only. The restored member can restart with the same backup set. Open fails if
	// it is another one, or if the directory has other data.
	RestoreSnapshot string
	// RestoreArchive is like RestoreSnapshot, but restores the state at RestorePoint from an
	// archive. The zero RestorePoint selects the latest state.
	RestoreArchive archive.Store
	RestorePoint   archive.Point

	// Services registers the application's gRPC services. Their handlers propose and read through
	// m, which blocks until the member has a group. Any member can receive a call. A handler that
	// panics fails its call with codes.Internal. The application may register a health or
	// reflection service; the member still reports its own health names, such as LeaderHealth.
	Services func(m *Member, r grpc.ServiceRegistrar)
	// HTTPHandlers registers the application's HTTP/1.1 handlers on the member's port, next to
	// Member.Monitoring. Any pattern that matches /readyz replaces the member's handler, and so
	// does "GET /metrics"; to serve both kinds of metrics, use Member.Metrics instead.
	//
	// Authorize does not apply to the handlers; Request.TLS has the client's certificate.
	// A handler that panics has its connection closed. See WithIdempotencyKey for exactly-once
	// commands.
	HTTPHandlers func(m *Member, mux *http.ServeMux)
	// AllowedOrigins lists the origins, such as https://app.example.com, whose web pages may send
	// HTTP requests; "*" allows all. The member responds to their CORS preflight requests. Other
	// pages are rejected, unless they come from the member's own address or from localhost.
	AllowedOrigins []string
	// WhileLeader, if set, is called each time this member becomes the leader, once it has applied
	// all commands of earlier terms. Use it for work that one member should do, such as expiring
	// entries. ctx is canceled when leadership is lost or Close is called. The function must then
	// return: the next call and Close wait for it.
	//
	// A former leader's call can briefly overlap with its successor's. Commands proposed with ctx,
	// or with a context derived from it, are therefore applied only if they reach the Raft log in
	// this term, and fail with ErrLeadershipLost otherwise. They fail with ErrUpgradePending until
	// all members support this check.
	//
	// If the function returns an error or panics, that is logged and it is called again after a
	// second. If it returns nil, it is not called again in the same term.
	WhileLeader func(ctx context.Context, m *Member) error
	// LeaderHealth lists service names, in addition to quis.RaftLeader, for which the gRPC health
	// service reports SERVING only on the leader.
	LeaderHealth []string

	// TLS configures TLS for the port and for connections to other members. If it is empty,
	// connections are not encrypted.
	TLS TLS
	// ClientTLS configures TLS for ClientListen. If it is nil, TLS applies there too. If it is
	// empty, those connections are not encrypted.
	ClientTLS *TLS
	// Authorize, if set, decides each RPC of the built-in services (RaftAdmin, kvorum.host.v1.Host
	// and kvorum.host.v1.Backup), except Hello and Invite, which members need to find each other.
	// method is a full method name such as /RaftAdmin/AddVoter. A non-nil error is returned to the
	// client. Package hostclient needs the methods Members and OpenSession.
	//
	// Without Authorize, a program that registers a service or has HTTPHandlers rejects raw
	// commands and queries: Host/Propose, Host/Query and RaftAdmin/ApplyLog. Unless it has
	// ClientListen or mutual TLS, it accepts changes through RaftAdmin only from its own machine,
	// which includes a proxy that runs there. With TLS.PeerCNs, a member's certificate permits
	// everything, and is required for RaftAdmin and backups. Without TLS.PeerCNs, any caller that
	// can connect to Address can join the group, and so obtain its state.
	Authorize func(ctx context.Context, method string) error
	// ServeBackups opens the stream kvorum.host.v1.Backup/Save, which returns the whole state to
	// "kvorum snapshot save". Authorize and stream interceptors apply to it; unary interceptors
	// do not.
	ServeBackups bool
	// ServerOptions are passed to the gRPC server. Add interceptors with grpc.ChainUnaryInterceptor
	// and grpc.ChainStreamInterceptor.
	ServerOptions []grpc.ServerOption

	// Logger receives the member's log. The default is slog.Default().
	Logger *slog.Logger
	// TickInterval, ElectionTicks, HeartbeatTicks and Limits are passed to replica.Config.
	TickInterval   time.Duration
	ElectionTicks  int
	HeartbeatTicks int
	Limits         replica.Limits

	// MemoryBudgetBytes, if not 0, bounds the memory of replication: queued commands, messages to
	// other members, snapshot transfers, and the caches and memtables of an on-disk state. It must
	// be at least 64 MiB. When the queues are full, Propose returns ErrOverloaded. Limits that are
	// not set follow from the budget, and a command may then take at most 1/32 of it. The budget
	// does not include an in-memory state or the results kept for client sessions, and the member
	// never changes the settings of the garbage collector.
	MemoryBudgetBytes int64

	// FS, the listeners and Dial replace the disk and the network in tests. The member closes the
	// listeners, even if Open fails.
	FS             vfs.FS
	Listener       net.Listener
	ClientListener net.Listener
	Dial           func(ctx context.Context, address string) (net.Conn, error)
	// LookupHost resolves the names in Join. The default is the system's resolver, unless Dial is
	// set: the names are then passed to Dial unresolved.
	LookupHost func(ctx context.Context, host string) ([]string, error)

	archiveFlags *archiveFlags // set by AddArchiveFlags
	program      string        // set by Run
	test         testSettings  // set by package hosttest and by tests
}

// TLS names the PEM files used for TLS. They are reloaded when they change.
type TLS struct {
	// CertFile and KeyFile are the certificate and key presented to clients and other members.
	CertFile, KeyFile string
	// TrustedCAFile holds the CAs that verify other members and clients. If it is set, every client
	// must present a certificate (mutual TLS).
	TrustedCAFile string
	// CRLFile lists revoked certificates.
	CRLFile string
	// AllowedCNs restricts client certificates to these common names. If nil, any name is allowed.
	AllowedCNs []string
	// PeerCNs lists the common names of the members' certificates. Only these can replicate, join
	// the group or be added to it. If it is empty, any trusted certificate can act as a member, so
	// Config.Authorize with TrustedCAFile requires it. It requires TrustedCAFile. If AllowedCNs is
	// set, it must include these names.
	PeerCNs []string
}

// resolved returns t with absolute paths.
func (t TLS) resolved() TLS {
	for _, file := range []*string{&t.CertFile, &t.KeyFile, &t.TrustedCAFile, &t.CRLFile} {
		*file = osfile.Resolve(*file)
	}
	return t
}

func (t TLS) options(log *slog.Logger) tlsconfig.Options {
	return tlsconfig.Options{
		CertFile: t.CertFile, KeyFile: t.KeyFile, TrustedCAFile: t.TrustedCAFile,
		CRLFile: t.CRLFile, AllowedCNs: t.AllowedCNs, Logger: log,
	}
}

// AddFlags defines command-line flags that set the fields of c. The first four match those of
// raft-grpc-example. A flag that fs already has is left to the application, so define the
// application's flags first: package flag panics if a name is defined again.
func (c *Config) AddFlags(fs *flag.FlagSet) { addMissingFlags(fs, c.addFlags) }

// AddAccessFlags defines --client-listen, --monitoring-listen and --peer-cn, which set
// ClientListen, MonitoringListen and TLS.PeerCNs. Like AddFlags, it skips a flag that fs has.
func (c *Config) AddAccessFlags(fs *flag.FlagSet) {
	addMissingFlags(fs, func(fs *flag.FlagSet) {
		fs.StringVar(&c.ClientListen, "client-listen", c.ClientListen,
			"listen `address` for the application's clients; --address then serves only members "+
				"and operators")
		fs.StringVar(&c.MonitoringListen, "monitoring-listen", c.MonitoringListen,
			"listen `address` for /metrics and /readyz, without TLS")
		fs.Func("peer-cn", "comma-separated common `names` of the members' certificates",
			setList(&c.TLS.PeerCNs))
	})
}

// addMissingFlags adds those of the flags from define that fs does not have.
func addMissingFlags(fs *flag.FlagSet, define func(*flag.FlagSet)) {
	own := flag.NewFlagSet("", flag.PanicOnError)
	define(own)
	own.VisitAll(func(f *flag.Flag) {
		if fs.Lookup(f.Name) == nil {
			fs.Var(f.Value, f.Name, f.Usage)
		}
	})
}

// addFlags must not get new flags: a program that defines the same name after AddFlags would panic.
func (c *Config) addFlags(fs *flag.FlagSet) {
	text := func(field *string, name, defaultValue, usage string) {
		if *field == "" {
			*field = defaultValue
		}
		fs.StringVar(field, name, *field, usage)
	}
	list := func(field *[]string, name, usage string) { fs.Func(name, usage, setList(field)) }
	text(&c.ID, "raft_id", "", "unique name of this member (required)")
	text(&c.Address, "address", DefaultAddress,
		"host:port at which other members and clients reach this member")
	text(&c.DataDir, "raft_data_dir", DefaultDataDir,
		"data directory; this member uses the subdirectory named after --raft_id")
	fs.BoolVar(&c.Bootstrap, "raft_bootstrap", c.Bootstrap,
		"bootstrap a new group unless this member already has one; after losing its data, use "+
			"--join instead")
	fs.IntVar(&c.BootstrapExpect, "bootstrap-expect", c.BootstrapExpect,
		"bootstrap a new group once this `number` of members in --join have started, unless one "+
			"of them has a group; safe to use on all members and on every start")
	list(&c.Join, "join", "comma-separated `addresses` of members, used to join the group and to "+
		"find members that have moved; without --join or --raft_bootstrap, a new member waits to "+
		"be added")
	fs.BoolVar(&c.Learner, "learner", c.Learner, "with --join, join as a non-voting learner")
	fs.BoolVar(&c.HoldUpgrade, "hold-upgrade", c.HoldUpgrade,
		"keep the group at its current version, so that members can be rolled back")
	c.addRecoveryFlags(fs)
	c.addBudgetFlag(fs)
	text(&c.Listen, "listen", "", "listen address if different from --address, such as :50051")
	text(&c.TLS.CertFile, "cert-file", "", "TLS certificate file of this member (PEM)")
	text(&c.TLS.KeyFile, "key-file", "", "TLS private key file of this member (PEM)")
	text(&c.TLS.TrustedCAFile, "trusted-ca-file", "",
		"trusted CA file (PEM); if set, all clients and members must present a certificate")
	text(&c.TLS.CRLFile, "crl-file", "", "certificate revocation list file")
	list(&c.TLS.AllowedCNs, "allowed-cn",
		"comma-separated common `names` allowed in the certificates of clients and members")
}

// setList returns the function of a flag whose value is a comma-separated list.
func setList(field *[]string) func(string) error {
	return func(value string) error {
		*field = splitList(value)
		return nil
	}
}

// splitList splits a comma-separated list. It accepts the multi:/// prefix that clients use.
func splitList(text string) []string {
	var out []string
	for part := range strings.SplitSeq(strings.TrimPrefix(text, "multi:///"), ",") {
		if part = strings.TrimSpace(part); part != "" {
			out = append(out, part)
		}
	}
	return out
}

func (c Config) withDefaults() Config {
	if c.Address == "" {
		c.Address = DefaultAddress
	}
	if c.Listen == "" {
		c.Listen = c.Address
	}
	if c.DataDir == "" {
		c.DataDir = DefaultDataDir
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.Logger = logqueue.Wrap(c.Logger) // a blocked log output must not stop the member
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.DataDir = disk.ResolveIn(c.FS, c.DataDir)
	c.TLS = c.TLS.resolved()
	if c.ClientTLS != nil {
		c.ClientTLS = new(c.ClientTLS.resolved())
	}
	c.FS = withCloneSafeLocks(c.FS)
	if c.Dial == nil && c.LookupHost == nil {
		c.LookupHost = netutil.DefaultResolver.LookupHost
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return netutil.Dial(ctx, new(net.Dialer), "tcp", address)
		}
	}
	return c
}

// framingBytes is the most that the host adds to an application's command.
const framingBytes = hoststate.StampBytes + 1 + session.MaxHeaderBytes

// commandBytes returns the size limit of an application's command.
func (c *Config) commandBytes() int {
	budgeted := min(max(c.MemoryBudgetBytes, 0)/budgetedCommands, replica.DefaultCommandBytes)
	return min(cmp.Or(c.Limits.CommandBytes, int(budgeted), replica.DefaultCommandBytes),
		replica.MaxCommandBytes-framingBytes)
}

// replicaLimits returns Limits with space for the framing of the largest command.
func (c *Config) replicaLimits() replica.Limits {
	l := c.Limits.WithQueueBytes(c.memoryLimits().queueBytes)
	l.CommandBytes = max(l.CommandBytes, c.commandBytes()+framingBytes)
	return l
}

func (c Config) validate() error {
	if c.State == nil {
		return errors.New("host: Config.State is nil: set it to InMemory, OnDisk or OnEngine")
	}
	if c.ID == "" {
		return errors.New("flag --raft_id is required: give this member a unique name, such as " +
			"--raft_id a (in a program, set Config.ID)")
	}
	// After "--raft_id $EMPTY", package flag takes the next flag for the value, and stops parsing.
	for _, name := range []string{c.ID, filepath.Base(c.DataDir)} {
		if strings.HasPrefix(name, "--") {
			return fmt.Errorf("the value of --raft_id or --raft_data_dir is the flag %s: check "+
				"for a missing value, such as an empty variable", name)
		}
	}
	alone := hoststate.MemberTable{Peers: []hoststate.Peer{{Name: c.ID, Address: c.Address}}}
	if err := alone.Check(); err != nil {
		return fmt.Errorf("host: %w", err)
	}
	if err := hoststate.CheckAddress(c.Address); err != nil {
		return fmt.Errorf("--address: %w", err)
	}
	for _, a := range c.Join {
		if err := hoststate.CheckAddress(a); err != nil {
			return fmt.Errorf("--join: %w", err)
		}
	}
	if c.Bootstrap && len(c.Join) > 0 {
		return errors.New("--raft_bootstrap and --join are mutually exclusive: use " +
			"--raft_bootstrap to create a group, --join to join one, or --join with " +
			"--bootstrap-expect on all members")
	}
	return cmp.Or(c.validateBudget(), c.validateExpect(), c.validateOrigins(),
		c.validateTLS(), c.validateReplica())
}

// maxExpectedMembers limits Config.BootstrapExpect.
const maxExpectedMembers = 15

func (c Config) validateExpect() error {
	switch {
	case c.BootstrapExpect == 0:
		return nil
	case c.BootstrapExpect < 0 || c.BootstrapExpect > maxExpectedMembers:
		return fmt.Errorf("invalid --bootstrap-expect %d: use a number from 1 to %d, such as 3",
			c.BootstrapExpect, maxExpectedMembers)
	case c.Bootstrap:
		return errors.New("--raft_bootstrap and --bootstrap-expect are mutually exclusive: " +
			"remove --raft_bootstrap")
	case len(c.Join) == 0:
		return errors.New("--bootstrap-expect requires --join: list the addresses of all members")
	case c.State.origin().recalled != nil:
		return errors.New("host: a state restored by Recall exists on one member only: start " +
			"that member with Bootstrap instead of BootstrapExpect and Join")
	}
	return nil
}

// expectedMembers returns the size of the group that this member may bootstrap, or 0.
func (c *Config) expectedMembers() int {
	if c.Learner {
		return 0
	}
	return c.BootstrapExpect
}

// minStallTimeout is the lower bound of the stall timeout, which is otherwise the election timeout.
const minStallTimeout = time.Second

// stallTimeout returns how long a member may apply nothing before it counts as stalled.
func (c *Config) stallTimeout() time.Duration { return max(minStallTimeout, c.electionTimeout()) }

// stallTicks returns replica.Config.StallTicks. A leader transfers leadership after the same time
// after which a stalled follower turns its clients away.
func (c *Config) stallTicks() int {
	return int(2 * c.stallTimeout() / cmp.Or(c.TickInterval, replica.DefaultTickInterval))
}

func (c *Config) electionTimeout() time.Duration {
	return cmp.Or(c.TickInterval, replica.DefaultTickInterval) *
		time.Duration(cmp.Or(c.ElectionTicks, replica.DefaultElectionTicks))
}
