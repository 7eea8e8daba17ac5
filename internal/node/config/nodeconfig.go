package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
	"github.com/kvorum/kvorum/internal/telemetry/tracing"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica"
)

const (
	// entryBytes is the assumed size of an entry. etcd's flags limit the Raft log by entries,
	// whereas Kvorum limits it by bytes.
	entryBytes = 256
	// maxStreams limits the concurrent streams per connection, regardless of
	// --max-concurrent-streams.
	maxStreams = 1 << 16
	// maxElectionMillis is the longest election timeout that etcd allows.
	maxElectionMillis = 50000
	// maxLeaderPriority limits --leader-priority.
	maxLeaderPriority = 1000
	// maxRetentionHours is the highest plausible --auto-compaction-retention without a unit, one
	// year. A larger number was meant as revisions or seconds.
	maxRetentionHours = 366 * 24
)

// builder converts flags to a node.Config.
type builder struct {
	*node.Config
	flags *Config
	// started is set if the data directory already holds a member. The bootstrap flags are then
	// ignored.
	started bool
	// forCommand is set by CommandConfig.
	forCommand bool
}

// NodeConfig validates the flags, as far as that is possible without contacting other members, and
// converts them to a node configuration.
func NodeConfig(f *Config) (*node.Config, error) {
	return (&builder{flags: f}).build()
}

// CommandConfig is like NodeConfig, for a command that does not start the member. It accepts
// ignored and empty settings, so that they do not hold up a recovery. A command that creates a data
// directory must call Config.CheckSecretsOfRestore.
func CommandConfig(f *Config) (*node.Config, error) {
	return (&builder{flags: f, forCommand: true}).build()
}

func (s *builder) build() (*node.Config, error) {
	f := s.flags
	s.Config = &node.Config{Flags: f.Redacted()}
	f.setFields(s.Config)
	name := s.Server.Name
	if name == "" {
		return nil, usage.Errorf("--name is empty: specify a name for this member")
	}
	// This comes first, because an ignored setting is often the cause of the other errors.
	if err := s.checkUnapplied(f.losesProtection); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkNumbers(), f.checkLimits()); err != nil {
		return nil, err
	}
	if err := s.addURLs(); err != nil {
		return nil, err
	}
	s.Server.TickInterval = time.Duration(f.Number("heartbeat-interval")) * time.Millisecond
	s.Server.ElectionTicks = int(f.Number("election-timeout") / f.Number("heartbeat-interval"))
	if s.Server.DataDir == "" {
		s.Server.DataDir = name + map[Dialect]string{
			Serve: ".kvorum", Etcd: ".etcd",
		}[f.Dialect()]
	}
	if priority := f.Number("leader-priority"); priority > maxLeaderPriority {
		return nil, usage.Errorf("--leader-priority %d is out of range: use 0 to %d", priority,
			maxLeaderPriority)
	}
	s.Server.LeaderPriority = uint32(f.Number("leader-priority"))
	s.Server.AsEtcd = f.Dialect() == Etcd
	s.Server.LogDir = logDir(s.Server.DataDir, f.Text("wal-dir"))
	s.addTLS()
	if err := s.checkTLS(); err != nil {
		return nil, err
	}
	s.addLogLimits()
	if err := s.addSettings(); err != nil {
		return nil, err
	}
	s.addServers()
	s.addOpenClusters()
	if err := cmp.Or(s.addFairness(), s.addAudit()); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.addArchive(), s.addWitness()); err != nil {
		return nil, err
	}
	if err := s.addStatefulSet(); err != nil {
		return nil, err
	}
	s.started = node.Started(vfs.Default, s.Server.DataDir) &&
		(s.Set == nil || !node.WasRemoved(vfs.Default, s.Server.DataDir))
	if err := s.checkFirstStart(); err != nil {
		return nil, err
	}
	var err error
	if s.Server.AdvertiseClientURLs, err = s.advertisedClients(); err != nil {
		return nil, err
	}
	if s.Server.InitialCluster, err = s.initialCluster(); err != nil {
		return nil, err
	}
	if f.Gate("SetMemberLocalAddr") {
		s.Server.PeerDialer.LocalAddr = localPeerAddr(s.Server.InitialCluster[name])
	}
	if err := cmp.Or(s.addAutopilot(), s.addSecrets()); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkUnapplied(s.misplacesData), s.checkEmpty()); err != nil {
		return nil, err
	}
	s.Entry.BootstrapErr = f.checkBitnamiRestore()
	s.Entry.Existing = f.Text("initial-cluster-state") == "existing"
	if err := s.addEntry(); err != nil {
		return s.Config, err
	}
	return s.Config, s.addMachine()
}

// setFields stores the value of each flag that has a Flag.field.
func (c *Config) setFields(cfg *node.Config) {
	for i := range table {
		f := &table[i]
		if f.field == nil {
			continue
		}
		switch field := f.field(cfg).(type) {
		case *bool:
			*field = c.Bool(f.Name)
		case *int:
			*field = c.Int(f.Name)
		case *int64:
			*field = c.Number(f.Name)
		case *time.Duration:
			*field = c.Duration(f.Name)
		case *string:
			*field = c.Text(f.Name)
		case *[]string:
			*field = c.List(f.Name)
		default:
			panic(fmt.Sprintf("config: the field of --%s has the type %T", f.Name, field))
		}
	}
}

// checkFirstStart validates the settings that matter only to a member without data.
func (s *builder) checkFirstStart() error {
	if s.started {
		return nil
	}
	name := s.Server.Name
	if strings.ContainsAny(name, "=,") ||
		s.flags.Dialect() == Serve && strings.ContainsAny(name, `/\`) {
		return usage.Errorf("invalid --name %q: must not contain =, commas or slashes", name)
	}
	if err := s.checkV2Settings(); err != nil {
		return &usage.Error{Err: err}
	}
	return nil
}

// within returns the value of a numeric flag. etcd starts with a value outside the valid
// range, so such a value is replaced with the default and a warning is logged.
func (s *builder) within(flag string, least, most int) int {
	n := s.flags.Int(flag)
	if n >= least && n <= most {
		return n
	}
	text := Lookup(flag).Default
	s.flags.Warn("ignoring a value that is out of range; using the default", "flag", flag,
		"value", n, "default", text)
	n, _ = strconv.Atoi(text) // the table's tests check the defaults
	return n
}

// maxRequestBytes returns --max-request-bytes. etcd accepts any size, so in the Etcd dialect a
// value that is too large is lowered instead of rejected.
func (s *builder) maxRequestBytes() int {
	n := s.within("max-request-bytes", 1, math.MaxInt)
	if n <= member.LargestRequestBytes || s.flags.Dialect() != Etcd {
		return n
	}
	s.flags.Warn("--max-request-bytes exceeds what members can replicate; using the maximum",
		"value", n, "maximum", member.LargestRequestBytes)
	return member.LargestRequestBytes
}

// logDir returns --wal-dir as an absolute path. It returns "", which selects the default location,
// if the flag is not set, names the data directory, or points into etcd's subdirectory of it.
func logDir(data, given string) string {
	if given == "" {
		return ""
	}
	data, err1 := filepath.Abs(data)
	dir, err2 := filepath.Abs(given)
	if err := errors.Join(err1, err2); err != nil {
		return given
	}
	own := filepath.Join(data, etcddir.Name)
	if dir == data || dir == own || strings.HasPrefix(dir, own+string(filepath.Separator)) {
		return ""
	}
	return dir
}

func (s *builder) checkNumbers() error {
	f := s.flags
	heartbeat, election := f.Number("heartbeat-interval"), f.Number("election-timeout")
	switch {
	case heartbeat < 1:
		return usage.Errorf("invalid --heartbeat-interval %d: must be at least 1 (milliseconds)",
			heartbeat)
	case election > maxElectionMillis:
		return usage.Errorf("invalid --election-timeout %d: must be at most %d (milliseconds)",
			election,
			maxElectionMillis)
	case election/5 < heartbeat:
		return usage.Errorf("invalid --election-timeout %d: must be at least 5 times "+
			"--heartbeat-interval, which is %d", election, heartbeat)
	case f.Duration("compact-hash-check-time") <= 0:
		return usage.Errorf("invalid --compact-hash-check-time %v: must be positive",
			f.Duration("compact-hash-check-time"))
	case f.Gate("LeaseCheckpointPersist") && !f.Gate("LeaseCheckpoint"):
		return usage.Errorf("--feature-gates: enabling feature gate LeaseCheckpointPersist " +
			"requires enabling feature gate LeaseCheckpoint")
	case f.Bool("enable-distributed-tracing") &&
		(f.Number("distributed-tracing-sampling-rate") < 0 ||
			f.Number("distributed-tracing-sampling-rate") > 1e6):
		return usage.Errorf("invalid --distributed-tracing-sampling-rate %d: must be between 0 "+
			"and 1000000",
			f.Number("distributed-tracing-sampling-rate"))
	}
	return nil
}

func (s *builder) addURLs() error {
	for _, l := range []struct {
		flag string
		into *[]*url.URL
	}{
		{"listen-client-urls", &s.Clients},
		{"listen-client-http-urls", &s.HTTPClients},
		{"listen-peer-urls", &s.Peers},
		{"listen-metrics-urls", &s.Metrics},
		{"listen-rest-urls", &s.REST},
	} {
		text := s.flags.Text(l.flag)
		if text == "" {
			if l.flag == "listen-client-urls" || l.flag == "listen-peer-urls" {
				return usage.Errorf("--%s is empty: expected http://host:port", l.flag)
			}
			continue
		}
		urls, err := netutil.ParseURLs(text)
		if err != nil {
			return usage.Errorf("--%s: %w", l.flag, err)
		}
		*l.into = urls
	}
	return nil
}

// addLogLimits converts the flags that count Raft log entries to limits in bytes.
func (s *builder) addLogLimits() {
	s.Server.Limits.LogFlushBytes = logBytes(s.flags.Number("snapshot-count"),
		DefaultSnapshotCount, replica.DefaultLogFlushBytes)
	s.Server.Limits.LogKeepBytes = logBytes(s.flags.Number("snapshot-catchup-entries"),
		DefaultCatchUpEntries, replica.DefaultLogKeepBytes)
}

// logBytes converts a number of entries to bytes, or to 0 for the default. etcd's default selects
// Kvorum's, which is much larger, and a higher number never selects less.
func logBytes(entries, defaultEntries, defaultBytes int64) int64 {
	sizeBytes := min(entries, math.MaxInt64/2/entryBytes) * entryBytes
	if entries >= defaultEntries && sizeBytes <= defaultBytes {
		return 0
	}
	return sizeBytes
}

// minSnapshotSendRate is the lowest allowed --snapshot-send-rate. At a lower rate, the receiver
// would time out waiting for a chunk.
const minSnapshotSendRate = 64 << 10

// addSettings converts and checks the flags that configure the server's components.
func (s *builder) addSettings() error {
	f, c := s.flags, &s.Server
	c.MaxRequestBytes = s.maxRequestBytes()
	c.MaxTxnOps = s.within("max-txn-ops", 1, math.MaxInt)
	c.NoEarlyProgress = !f.Bool("watch-early-progress")
	if c.UnsafeNoSync && !s.forCommand {
		f.Warn("--unsafe-no-fsync is set: while this is the only member, a crash of the machine " +
			"can lose acknowledged writes")
	}

	c.AuthTokenTTL = time.Duration(min(f.Number("auth-token-ttl"), math.MaxInt32)) * time.Second
	c.BcryptCost = s.within("bcrypt-cost", 4, maxBcryptCost)
	c.ClientCertAuth = s.ClientTLS.Options.ClientCertAuth

	c.CompactHashCheck = f.Gate("CompactHashCheck")
	c.InitialCorruptCheck = f.Gate("InitialCorruptCheck")
	c.ForceReconfig = !c.StrictReconfig

	if rate := c.SnapshotSendRate; rate != 0 && rate < minSnapshotSendRate {
		return usage.Errorf("invalid --snapshot-send-rate %d: must be at least %d, or 0 to "+
			"choose the rate automatically", rate, minSnapshotSendRate)
	}
	if err := s.addMemoryBudget(); err != nil {
		return err
	}
	return s.addCompaction(f.Text("auto-compaction-mode"), f.Text("auto-compaction-retention"))
}

// addCompaction reads --auto-compaction-retention. A bare number means hours in periodic mode and
// revisions in revision mode.
func (s *builder) addCompaction(mode, retention string) error {
	t := &s.Server.Tuning
	number, numberErr := strconv.ParseInt(retention, 10, 64)
	period, periodErr := time.ParseDuration(retention)
	isNumber := numberErr == nil
	switch {
	case retention == "":
	case isNumber && number < 0:
		return usage.Errorf("invalid --auto-compaction-retention %s: must not be negative",
			retention)
	case isNumber && mode == "revision":
		t.CompactionRevisions = number
	case isNumber:
		if number > maxRetentionHours {
			s.flags.Warn("--auto-compaction-retention means hours, and exceeds a year: add a "+
				"unit, or set --auto-compaction-mode revision", "value", number)
		}
		t.CompactionPeriod = time.Duration(min(number, maxDays*24)) * time.Hour
	case periodErr != nil:
		return usage.Errorf("invalid --auto-compaction-retention %q: expected a duration such as "+
			"90m, or a number of hours or revisions", retention)
	case period > 0 && mode == "periodic":
		t.CompactionPeriod = period
	case period != 0:
		// In revision mode, etcd reads a duration as one revision per nanosecond, and so never
		// compacts. A guess at the intended retention could discard history that clients need.
		s.flags.Warn("automatic compaction is off: set --auto-compaction-retention to a number "+
			"of revisions in revision mode, or to a positive duration in periodic mode",
			"value", retention, "mode", mode)
	}
	return nil
}

func (s *builder) addServers() {
	f := s.flags
	s.HTTP.ArchiveURL = archiveURL(f.Text("archive"))
	s.HTTP.ArchiveEncrypted = f.Text("archive-key") != ""
	s.HTTP.Pprof = f.Bool("enable-pprof") || f.Text("log-level") == "debug"
	s.HTTP.CORS, s.HTTP.Hosts = s.givenList("cors"), s.givenList("host-whitelist")
	s.Program.Extensive = f.Text("metrics") == "extensive"
	for _, g := range f.Gates() {
		s.Program.Features = append(s.Program.Features,
			metrics.Feature{Name: g.Name, Stage: g.Stage, Enabled: g.On})
	}
	if f.Bool("enable-distributed-tracing") {
		s.Tracing = &tracing.Config{
			Address:    f.Text("distributed-tracing-address"),
			Service:    f.Text("distributed-tracing-service-name"),
			Instance:   f.Text("distributed-tracing-instance-id"),
			PerMillion: f.Int("distributed-tracing-sampling-rate"),
		}
	}
	s.GRPC.MaxStreams = uint32(cmp.Or(min(f.Int("max-concurrent-streams"), maxStreams), maxStreams))
	if pause := f.Duration("grpc-keepalive-min-time"); pause > 0 {
		s.GRPC.PingMin = pause
	}
	if s.GRPC.PingIdle <= 0 || s.GRPC.PingTimeout <= 0 {
		s.GRPC.PingIdle = -1
	}
}

// givenList returns the value of a list flag, or nil if the flag has its default. This
// distinguishes the default from an explicit "*", which allows everything.
func (s *builder) givenList(name string) []string {
	if !s.flags.Given(name) {
		return nil
	}
	return s.flags.List(name)
}

// advertisedClients returns --advertise-client-urls. If the flag is not set, kvorum serve uses the
// listen URLs.
func (s *builder) advertisedClients() ([]string, error) {
	f := s.flags
	switch {
	case f.Given("advertise-client-urls"), !f.Given("listen-client-urls"):
		return s.advertised("advertise-client-urls")
	case f.Dialect() == Etcd && f.Path != "": // etcd requires it only without a file
		urls, err := s.etcdDefault("advertise-client-urls", s.Clients[0])
		f.Warn("the configuration file sets listen-client-urls but not advertise-client-urls; "+
			"advertising the default", "advertise-client-urls", urls)
		return urls, err
	case f.Dialect() == Etcd:
		return nil,
			usage.Errorf(
				"--advertise-client-urls is required when --listen-client-urls is set explicitly")
	}
	return s.asAdvertised("advertise-client-urls", s.Clients)
}

// advertised parses a flag that holds advertised URLs.
func (s *builder) advertised(flag string) ([]string, error) {
	urls, err := netutil.ParseURLs(s.flags.Text(flag))
	if err != nil {
		return nil, usage.Errorf("--%s: %w", flag, err)
	}
	for _, u := range urls {
		if !netutil.IsSocket(u) && u.Hostname() == "" {
			return nil, usage.Errorf("--%s: invalid URL %q: the host is missing", flag, u)
		}
	}
	return netutil.URLStrings(urls), nil
}

// asAdvertised returns the listen URLs for use as advertised URLs. It fails for a wildcard address,
// to which other machines cannot connect.
func (s *builder) asAdvertised(flag string, listen []*url.URL) ([]string, error) {
	for _, u := range listen {
		if host := u.Hostname(); !netutil.IsSocket(u) &&
			(host == "" || net.ParseIP(host).IsUnspecified()) {
			return nil,
				usage.Errorf("--%s is required, because other machines cannot connect to %s: set "+
					"it to this machine's address", flag, u)
		}
	}
	return netutil.URLStrings(listen), nil
}

// ownPeerURLs returns this member's advertised peer URLs, without consulting --initial-cluster.
func (s *builder) ownPeerURLs() ([]string, error) {
	f := s.flags
	if f.Given("initial-advertise-peer-urls") || !f.Given("listen-peer-urls") {
		return s.advertised("initial-advertise-peer-urls")
	}
	if f.Dialect() == Serve {
		return s.asAdvertised("initial-advertise-peer-urls", s.Peers)
	}
	return s.etcdDefault("initial-advertise-peer-urls", s.Peers[0])
}

// etcdDefault returns what etcd advertises without the flag: the flag's default, or this
// machine's address if the member listens on all interfaces.
func (s *builder) etcdDefault(flag string, listen *url.URL) ([]string, error) {
	if listen.Hostname() == "0.0.0.0" {
		if host := defaultHost(); host != "" {
			return []string{
				(&url.URL{Scheme: "http", Host: net.JoinHostPort(host, listen.Port())}).String(),
			}, nil
		}
	}
	return s.advertised(flag)
}

// localPeerAddr returns the first IP address in peerURLs that can be the source address of peer
// connections, or nil. Other members then see the address for which this member's certificate was
// issued.
func localPeerAddr(peerURLs []string) net.Addr {
	for _, text := range peerURLs {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		at, err := netip.ParseAddr(u.Hostname())
		if err == nil && !at.IsLoopback() && !at.IsUnspecified() {
			return net.TCPAddrFromAddrPort(netip.AddrPortFrom(at, 0))
		}
	}
	return nil
}

// defaultHost returns the source address of this machine's default route, or "". No packet is sent:
// connecting a UDP socket only looks up the route.
func defaultHost() string {
	conn, err := net.Dial("udp4", "192.0.2.1:9") // TEST-NET-1
	if err != nil {
		return ""
	}
	defer conn.Close()
	host, _, err := net.SplitHostPort(conn.LocalAddr().String())
	if err != nil {
		return ""
	}
	return host
}

// initialCluster returns the peer URLs in --initial-cluster by member name. Without that flag, it
// returns only this member.
func (s *builder) initialCluster() (map[string][]string, error) {
	f := s.flags
	name := f.Text("name")
	s.Server.InitialClusterSet = f.Given("initial-advertise-peer-urls") ||
		f.Dialect() == Serve && f.Given("listen-peer-urls")
	s.Server.PeerURLsInferred = !f.Given("initial-advertise-peer-urls")
	members, err := s.listedMembers()
	if err != nil {
		return nil, err
	}
	if members == nil {
		own, err := s.ownPeerURLs()
		if err != nil && !s.started {
			return nil, err
		}
		return map[string][]string{name: own}, nil
	}
	own, found := members[name]
	s.Server.InitialClusterSet, s.Server.PeerURLsInferred = s.Server.InitialClusterSet || found,
		s.Server.PeerURLsInferred && !found
	if s.started && (!found || f.Given("initial-advertise-peer-urls")) {
		// --initial-cluster may predate a change of this member's name or address.
		if own, err := s.ownPeerURLs(); err == nil {
			members[name] = own
		}
		return members, nil
	}
	if !found {
		return nil, usage.Errorf("--initial-cluster has no member %q, only %s: correct "+
			"--initial-cluster or --name", name, strings.Join(slices.Sorted(maps.Keys(members)),
			", "))
	}
	if !f.Given("initial-advertise-peer-urls") {
		s.Server.ListenPeerURLs = netutil.URLStrings(s.Peers)
		listens, err := s.asAdvertised("initial-advertise-peer-urls", s.Peers)
		if !s.started && err == nil && len(own) > len(listens) {
			return nil,
				usage.Errorf("--initial-cluster uses the name %s for %s: give each member a "+
					"unique name, or list all of this member's URLs in "+
					"--initial-advertise-peer-urls", name, strings.Join(own, " and "))
		}
		return members, nil
	}
	given, err := s.advertised("initial-advertise-peer-urls")
	if err != nil {
		return nil, err
	}
	if !bootstrap.SameURLs(context.Background(), net.DefaultResolver, given, own) {
		return nil,
			usage.Errorf("--initial-cluster has %s for %s, but --initial-advertise-peer-urls is "+
				"%s: the two must match", strings.Join(own, ","), name, strings.Join(given, ","))
	}
	return members, nil
}

// listsMembers reports whether --initial-cluster is in effect. Sample configuration files contain
// the flag's default value, so, as in etcd, that value counts as unset if the member has a
// non-default name or uses discovery.
func (s *builder) listsMembers() bool {
	f := s.flags
	text := f.Text("initial-cluster")
	if text == Lookup("initial-cluster").Default && (f.Text("name") != "default" ||
		f.Text("discovery-srv") != "" || f.Text("discovery-endpoints") != "") {
		return false
	}
	return f.Given("initial-cluster") && text != ""
}

// excludesDiscovery reports whether the operator has listed the members, so that an ignored
// discovery setting cannot have been meant to find them. The list of a sample file does not count.
func (s *builder) excludesDiscovery() bool {
	return s.listsMembers() && s.flags.Text("initial-cluster") != Lookup("initial-cluster").Default
}

// listedMembers parses --initial-cluster. It returns nil if the list is not used.
func (s *builder) listedMembers() (map[string][]string, error) {
	if !s.listsMembers() {
		return nil, nil
	}
	joins := s.flags.Text("join") != ""
	members, err := netutil.ParseCluster(s.flags.Text("initial-cluster"))
	switch {
	case err != nil && (s.started || joins):
		s.flags.Warn("ignoring an invalid --initial-cluster; this member does not need it",
			"error", err.Error())
		return nil, nil
	case err != nil:
		return nil, usage.Errorf("--initial-cluster: %w", err)
	case joins && !s.started &&
		(members[s.Server.Name] == nil || s.flags.Given("initial-advertise-peer-urls")):
		return nil, nil // with --join, the list can only supply this member's peer URLs
	}
	return members, nil
}

// clusterText formats members in the syntax of --initial-cluster.
func clusterText(members map[string][]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		for _, u := range members[name] {
			parts = append(parts, name+"="+u)
		}
	}
	return strings.Join(parts, ",")
}

// Describe returns the configuration as attributes for the startup log message.
func Describe(f *Config, s *node.Config) []any {
	return []any{
		"name", s.Server.Name, "data-dir", s.Server.DataDir,
		"heartbeat-interval", s.Server.TickInterval.String(),
		"election-timeout",
		(time.Duration(s.Server.ElectionTicks) * s.Server.TickInterval).String(),
		"initial-advertise-peer-urls", s.Server.InitialCluster[s.Server.Name],
		"listen-peer-urls", netutil.URLStrings(s.Peers),
		"advertise-client-urls", s.Server.AdvertiseClientURLs,
		"listen-client-urls", netutil.URLStrings(s.Clients),
		"listen-client-http-urls", netutil.URLStrings(s.HTTPClients),
		"listen-metrics-urls", netutil.URLStrings(s.Metrics),
		"initial-cluster", clusterText(s.Server.InitialCluster),
		"initial-cluster-state", f.Text("initial-cluster-state"),
		"initial-cluster-token", s.Server.InitialClusterToken,
		"quota-backend-bytes", s.Server.Tuning.QuotaBytes,
		"max-request-bytes", s.Server.MaxRequestBytes,
		"auto-compaction-mode", f.Text("auto-compaction-mode"),
		"auto-compaction-retention", f.Text("auto-compaction-retention"),
		"feature-gates", f.Text("feature-gates"),
		"snapshot-catchup-entries", f.Number("snapshot-catchup-entries"),
	}
}
