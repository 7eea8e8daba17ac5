package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/console"
	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// openMachine prepares the process's part in logical clusters, and connects cfg to it.
func openMachine(cfg *Config, clients *certificates, leftBehind bool) (tenants, error) {
	root := *cfg // Open changes cfg
	root.Server.InitialCluster = maps.Clone(cfg.Server.InitialCluster)
	root.Server.Name = cmp.Or(cfg.Server.Name, member.DefaultName)
	urls := root.logicalURLs()
	secure := slices.ContainsFunc(urls, netutil.Secure)
	m, err := logical.Open(logical.Config{
		Root: root.Server, Hosting: cfg.Hosting, LeftBehind: leftBehind,
		TLS: secure, ClientCerts: secure && clients.Options.RequiresCertificates(),
		Open: func(ctx context.Context, c member.Config, w logical.Wiring) (logical.Member, error) {
			return openLogicalMember(ctx, &root, c, w)
		},
		Listen: func(port int, divert portmux.Divert) (io.Closer, error) {
			return root.listenLogical(urls, port, clients, divert)
		},
	})
	if err != nil {
		return nil, openError(cfg.Server.DataDir, err)
	}
	cfg.Server.Store.CatalogChanged = m.CatalogChanged
	cfg.Server.CheckRemoval = m.Removals.CheckRemoval
	cfg.Server.CheckReplacement = m.Removals.CheckReplacement
	return machine{m, cfg.Hosting}, nil
}

// machine implements tenants.
type machine struct {
	*logical.Machine
	hosting logical.Hosting
}

func (machine) PeerMark() string { return logical.PeerMark }

func (m machine) Joined(*member.Server) <-chan struct{} { return m.Ready() }

func (m machine) Register(
	root *member.Server, d *servers, pages *etcdhttp.Config, page *console.Config,
) {
	clusterspb.RegisterClustersServer(d.grpc, m.Service())
	clusterspb.RegisterClusterMaintenanceServer(d.grpc, m.Service())
	root.Monitor.ServeLogicalFacts(m.Monitor.Facts)
	d.metrics.WatchClusters(m.LocalMembers)
	page.Clusters, page.Maintenance = m.Monitor.Status, m.Service()
	pages.Machine = m.NewReadiness()
	if !m.hosting.AllowOpenClusters {
		pages.Protect = func(h http.Handler) http.Handler {
			return m.protect(h, rest.OnlyRoot(root.Auth, h))
		}
	}
}

// protect selects the handler for the root's metrics and profiles, which describe all
// tenants. Without tenants they are open, as in etcd.
func (m machine) protect(open, closed http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.hosting.ForbidOpenClusters || m.HasClusters() {
			closed.ServeHTTP(w, r)
			return
		}
		open.ServeHTTP(w, r)
	})
}

// listsClusters reports whether a catalog has any logical cluster, or is unreadable.
func listsClusters(catalog map[uint64]string) bool {
	clusters, err := logical.Entries(catalog)
	return err != nil || len(clusters) > 0
}

// logicalURLs returns the URLs whose hosts and schemes the ports of logical clusters use.
func (c *Config) logicalURLs() (urls []*url.URL) {
	urls = slices.DeleteFunc(slices.Clone(c.Clients), netutil.IsSocket)
	urls = append(urls, c.ClientTLS.urlsOf(c.ClientListeners)...)
	// A wildcard address excludes all others on the same port.
	wildcard := func(u *url.URL) bool { return net.ParseIP(u.Hostname()).IsUnspecified() }
	if i := slices.IndexFunc(urls, wildcard); i >= 0 {
		host := urls[i].Hostname()
		return slices.DeleteFunc(urls, func(u *url.URL) bool { return u.Hostname() != host })
	}
	return urls
}

// ports are the open sockets of one port number.
type ports []*portmux.Port

func (all ports) Close() (err error) {
	for _, p := range all {
		err = errors.Join(err, p.Close())
	}
	return err
}

// listenLogical implements logical.Config.Listen.
func (c *Config) listenLogical(
	urls []*url.URL, port int, t *certificates, divert portmux.Divert,
) (io.Closer, error) {
	var all ports
	for i, u := range urls {
		sameHost := func(v *url.URL) bool { return v.Hostname() == u.Hostname() }
		if slices.ContainsFunc(urls[:i], sameHost) {
			continue
		}
		both := slices.ContainsFunc(urls, func(v *url.URL) bool {
			return sameHost(v) && netutil.Secure(v) != netutil.Secure(u)
		})
		at := &url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(u.Hostname(), strconv.Itoa(port))}
		exclusive := Config{Server: c.Server} // SO_REUSEPORT would hide a conflict
		listener, err := exclusive.listenAt(at, t, c.clientLimit(admission.Unrouted), both)
		if err != nil {
			_ = all.Close()
			return nil, fmt.Errorf("failed to open the client port: %w", err)
		}
		all = append(all, split(listener, portmux.Config{Divert: divert}))
	}
	if len(all) == 0 {
		return nil, errors.New("the member has no http or https client URL")
	}
	return all, nil
}

// logicalMember implements logical.Member.
type logicalMember struct {
	*Node
	inbox portmux.Inbox
}

// openLogicalMember implements logical.Config.Open. c is the configuration of the root.
func openLogicalMember(
	ctx context.Context, c *Config, server member.Config, wiring logical.Wiring,
) (logical.Member, error) {
	cfg := Config{
		Server: server, GRPC: c.GRPC, HTTP: c.HTTP, Program: c.Program, tenant: wiring.Name,
		Removed: "this member has been removed from the logical cluster; stopping",
	}
	// Profiles show the memory of all clusters, and the archive's URL is the root's.
	cfg.HTTP.Profiler, cfg.HTTP.ArchiveURL = nil, ""
	cfg.Program.Shared = !c.ShareProcessMetrics
	inbox := portmux.NewInbox(new(net.TCPAddr))
	l := &listeners{client: []net.Listener{inbox}}
	l.split(noTenants{})
	n, err := start(ctx, cfg, l, noTenants{}, tenantFeatures(wiring))
	if err != nil {
		return nil, err
	}
	return logicalMember{n, inbox}, nil
}

func (m logicalMember) Server() *member.Server { return m.member }

func (m logicalMember) Backup() *backup.Archiver { return m.backup }

func (m logicalMember) Serve(conn net.Conn) {
	if conn, ok := m.cfg.Server.Controller.Assign(conn, m.cfg.Server.AdmissionID); ok {
		m.inbox.Deliver(conn)
	}
}

func (m logicalMember) Metrics() (string, error) { return m.servers.metrics.Text() }

func (m logicalMember) StopClients() {
	m.servers.services.Stop()
	m.servers.stopClients(m.member.Local.RequestTimeout())
}
