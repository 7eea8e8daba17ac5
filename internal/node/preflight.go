package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/raft/backupflags"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/replica/archive"
)

// Preflight runs the checks of a start that need no exclusive access to the data directory or the
// ports, so the member may be running. The notes describe what it could not check.
func (c Config) Preflight(ctx context.Context) (notes []string, err error) {
	c = c.withDefaults()
	if err := c.checkListeners(&c); err != nil {
		return nil, err
	}
	if err := cmp.Or(datadir.CheckNotHost(c.Server.FS, c.Server.DataDir),
		c.checkMarker(), c.checkRestoredRevocations()); err != nil {
		return nil, err
	}
	id, err := c.Server.CheckOpen(c.hasEtcdData())
	if err != nil {
		return nil, openError(c.Server.DataDir, err)
	}
	if !Started(c.Server.FS, c.Server.DataDir) {
		notes = append(notes, c.Server.DataDir+" has no data, so this would be a first start")
	} else if id.Removed {
		command := "kvorum set-aside " + textutil.ShellWord(c.Server.DataDir)
		if c.Setup.File != "" {
			command += " --config-file " + textutil.ShellWord(c.Setup.File)
		}
		notes = append(notes, "this member was removed from the cluster: to add it again, first "+
			"run: "+command)
	} else if id.Name != "" && id.Name != c.Server.Name {
		notes = append(notes, fmt.Sprintf("%s has the data of member %s, not %s",
			c.Server.DataDir, id.Name, c.Server.Name))
	}
	if c.Server.ForceNewCluster {
		notes = append(notes, "--force-new-cluster is set, which removes all other members")
	}
	if note := c.PeerCertificateNote(); note != "" {
		notes = append(notes, note)
	}
	var hosts []string
	for _, u := range c.advertisedURLs() {
		if !c.listensFor(u) {
			notes = append(notes, fmt.Sprintf("no listener has the scheme and port of %s", u))
		} else if u.Scheme == "https" && slices.Contains(c.Server.AdvertiseClientURLs, u.String()) {
			hosts = append(hosts, u.Hostname())
		}
	}
	if err := c.ClientTLS.Options.CheckServing(time.Now(), hosts...); err != nil && hosts != nil {
		notes = append(notes, fmt.Sprintf("clients of the advertised URLs would reject %v", err))
	}
	if note, err := c.checkArchive(ctx); err != nil {
		return nil, fmt.Errorf("the backup to --archive would fail: %w", err)
	} else if note != "" {
		notes = append(notes, fmt.Sprintf("--archive %s %s", c.Server.Archive.Store, note))
	}
	if err := c.checkBootstrap(ctx); err != nil {
		return nil, err
	}
	client := joiner{&c}.peerClient()
	peers := c.knownPeers(ctx, client)
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		err := client.Connect(ctx, peers[name]...)
		op, _ := errors.AsType[*net.OpError](err)
		if op != nil && op.Op == "dial" || errors.Is(err, context.DeadlineExceeded) ||
			errors.As(err, new(*net.DNSError)) {
			notes = append(notes, fmt.Sprintf("%s is unreachable: %v", name, err))
		} else if err != nil {
			return nil, fmt.Errorf("a new connection to %s failed: %w", name, err)
		}
	}
	return notes, ctx.Err()
}

// CheckSettings runs those checks of a start that only read the files which the settings name. It
// can run outside the member's container and network namespace.
func (c Config) CheckSettings() error {
	c = c.withDefaults()
	_, _, err := c.readTLS()
	return cmp.Or(err, c.checkDistinctAddresses(), c.Server.CheckSettings(c.hasEtcdData()))
}

// checkBeforeMigration finds the invalid settings that would otherwise stop the member only after
// it has converted etcd's data, when etcd no longer starts.
func (c *Config) checkBeforeMigration() error {
	s := c.Server
	if !migration.HasEtcdData(s.FS, s.DataDir) {
		return nil
	}
	token, _ := auth.ParseOptions(s.AuthToken) // CheckSettings reports the error
	if tlsconfig.IsPipe(token.PublicKey) || tlsconfig.IsPipe(token.PrivateKey) {
		s.AuthToken = "" // its keys can be read only once
	}
	s.Logger = nil // member.Open logs the same warnings
	return s.CheckSettings(c.hasEtcdData())
}

// checkBootstrap returns the reason why a member without data would not bootstrap its cluster.
func (c *Config) checkBootstrap(ctx context.Context) error {
	switch {
	case Started(c.Server.FS, c.Server.DataDir):
		return nil
	case c.Server.ForceNewCluster:
		return fmt.Errorf("%w: %s has none: correct --data-dir, or omit --force-new-cluster",
			member.ErrNoData, c.Server.DataDir)
	case c.Entry.Existing, len(c.Entry.Join.At) > 0:
		return nil
	}
	e := joiner{new(*c)}
	if a := c.Server.Archive; a != nil && filepath.IsAbs(a.Store.String()) {
		found, err := disk.Exists(c.Server.FS, a.Store.String())
		if !found && err == nil { // a search would create the directory
			e.Server.Archive = nil
		}
	}
	if cluster, _ := e.findCluster(ctx); cluster != nil && cluster.Quorum {
		return nil
	}
	if err := e.findEvidence(ctx, e.initialClusterID()); err != nil {
		return fmt.Errorf("%s has no data, but there may be an earlier cluster, so the member "+
			"would wait (%w): mount the data volume, restore a backup, or remove the cause",
			c.Server.DataDir, err)
	}
	if path := c.Entry.Snapshot; path != "" {
		if _, err := c.Server.FS.Stat(path); err != nil {
			return fmt.Errorf("--initial-snapshot: %w", err)
		}
	}
	return cmp.Or(c.RootPasswordErr, c.Entry.BootstrapErr,
		datadir.CheckNoImport(c.Server.FS, c.Server.DataDir))
}

// checkArchive goes beyond a start, which does not wait for the archive.
func (c *Config) checkArchive(ctx context.Context) (note string, _ error) {
	a := c.guardedArchive()
	if a == nil {
		return "", nil
	}
	if err := backupflags.Problem(a.Store); err != nil {
		return "", err
	}
	if dir := a.Store.String(); filepath.IsAbs(dir) {
		err := cmp.Or(a.CheckStore(), datadir.CheckCreate(c.Server.FS, dir))
		if found, _ := disk.Exists(c.Server.FS, dir); !found || err != nil {
			return "does not exist, so a start would create it: check its volume", err
		}
	}
	origin, err := archive.ReadOrigin(ctx, a.Store)
	if origin.Unreadable {
		note = "has backups that are corrupt or need another --archive-key"
	}
	return note, err
}

// advertisedURLs returns the TCP URLs at which clients and peers expect the member.
func (c *Config) advertisedURLs() []*url.URL {
	all := slices.Concat(c.Server.AdvertiseClientURLs, c.Server.InitialCluster[c.Server.Name])
	urls, _ := netutil.ParseURLs(strings.Join(all, ",")) // the flags have been validated
	return slices.DeleteFunc(urls, netutil.IsSocket)
}

// listensFor reports whether an advertised URL needs no proxy or port mapping.
func (c *Config) listensFor(u *url.URL) bool {
	return slices.ContainsFunc(c.listenURLs(), func(l *url.URL) bool {
		return l.Scheme == u.Scheme && l.Port() == u.Port()
	})
}

// knownPeers returns the URLs of the other members, by name. It prefers the list of the running
// member, because the initial cluster may be outdated.
func (c *Config) knownPeers(ctx context.Context, client bootstrap.PeerClient) map[string][]string {
	peers := maps.Clone(c.Server.InitialCluster)
	own := bootstrap.Address{URL: cmp.Or(peers[c.Server.Name]...)}
	if running, _ := client.Probe(ctx, own); running.Cluster != nil {
		clear(peers)
		for _, m := range running.Cluster.Members {
			peers[cmp.Or(m.Name, idText(m.ID))] = m.PeerURLs
		}
	}
	delete(peers, c.Server.Name)
	return peers
}

// next implements member.Config.Next.
func (c Config) next() (member.Config, error) {
	next := new(c)
	if c.Reload != nil {
		var err error
		if next, err = c.Reload(); next == nil || err != nil {
			c.Server.Tuning.AuthToken = "" // its key may be a pipe
			return c.Server, err
		}
		next.Server.FS = c.Server.FS
	}
	if next.ClientTLS.readsPipe() || next.PeerTLS.readsPipe() {
		return c.Server, nil
	}
	for _, u := range next.advertisedURLs() {
		if c.listensFor(u) && !next.listensFor(u) {
			return c.Server, fmt.Errorf("%s is still advertised, but would have no listener", u)
		}
	}
	err := next.checkListeners(&c)
	return next.Server, err
}

// checkListeners loads the TLS files, and tests the listen addresses. The ports of the running
// configuration may be in use.
func (c *Config) checkListeners(running *Config) error {
	clients, peers, err := c.readTLS()
	if err != nil {
		return err
	}
	if clients.used() {
		err = clients.Options.CheckServing(time.Now())
	}
	if err == nil && peers.used() && c.HasPeers {
		err = peers.Options.CheckServing(time.Now(), peers.hosts...)
	}
	if err = cmp.Or(err, c.checkDistinctAddresses()); err != nil {
		return err
	}
	for _, u := range c.listenURLs() {
		samePort := func(v *url.URL) bool { return v.Port() == u.Port() }
		test := *u
		if slices.ContainsFunc(running.listenURLs(), samePort) {
			test.Host = net.JoinHostPort(u.Hostname(), "0")
		}
		l, err := c.listenRaw(&test)
		if err != nil {
			return fmt.Errorf("cannot listen on %s: %w", u, err)
		}
		_ = l.Close()
	}
	return nil
}

// checkDistinctAddresses finds the conflicts that a test of one address at a time would miss.
func (c *Config) checkDistinctAddresses() error {
	owners := make(map[string]int)
	for kind, urls := range [][]*url.URL{c.Clients, c.HTTPClients, c.Peers, c.Metrics, c.REST} {
		for _, u := range urls {
			exclusive := !c.ReusePort && !netutil.IsSocket(u) && u.Port() != "0"
			if owner, used := owners[u.Host]; used && owner != kind && exclusive {
				return fmt.Errorf("two listeners have the address %s: give each its own port",
					u.Host)
			}
			if exclusive && slices.ContainsFunc(c.listenURLs(), coveredBy(u)) {
				return fmt.Errorf("two listeners have the port of %s, which includes all "+
					"addresses: remove one, or give each its own port", u.Host)
			}
			owners[u.Host] = kind
		}
	}
	return nil
}

// coveredBy returns a predicate for the other addresses that cannot be bound along with u. On
// Linux, a wildcard address excludes all others on its port.
func coveredBy(u *url.URL) func(*url.URL) bool {
	wildcard := u.Hostname() == "" || net.ParseIP(u.Hostname()).IsUnspecified()
	return func(v *url.URL) bool {
		return runtime.GOOS == "linux" && wildcard && v.Port() == u.Port() && v.Host != u.Host
	}
}

// listenURLs returns the TCP addresses of all listeners.
func (c *Config) listenURLs() []*url.URL {
	all := slices.Concat(c.Clients, c.HTTPClients, c.Peers, c.Metrics, c.REST)
	return slices.DeleteFunc(all, netutil.IsSocket)
}

// securePeerHosts returns the names for which peers verify this member's certificate, if the
// configuration states them.
func (c *Config) securePeerHosts() (hosts []string) {
	for _, text := range c.Server.InitialCluster[c.Server.Name] {
		if u, err := url.Parse(text); err == nil && u.Scheme == "https" &&
			c.HasPeers && !c.Server.PeerURLsInferred {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

func (c *Config) describeMachine(clients, peers *certificates) monitor.Machine {
	setup := c.Setup
	setup.LogDir, _ = filepath.Abs(cmp.Or(c.Server.LogDir, c.Server.DataDir)) // "" is unknown
	return monitor.Machine{
		Zone: c.Zone, Setup: &setup,
		Expiries: map[string]*tlsconfig.Expiries{
			clients.kind: clients.expiries, peers.kind: peers.expiries,
		},
		ObserveTLS: func() []health.Observation {
			now := time.Now()
			return slices.Concat(peers.observe(now), clients.observe(now),
				c.revocations.Observe(c.Server.Archive != nil))
		},
		TLSSafeguards: c.revocations.Safeguards,
	}
}

func (c *Config) hasEtcdData() bool {
	s := c.Server.WithDefaults()
	return migration.HasEtcdData(s.FS, s.DataDir)
}
