package node

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// peerGateInterval is the minimum time between two queries of the peers' member lists, and between
// two log messages about rejected callers.
const peerGateInterval = time.Second

// errNotMember is the reason why a peerGate rejects a caller.
var errNotMember = errors.New("the peer port trusts the CA of the clients, so it requires a " +
	"certificate that names a member's host: add the member first, or set " +
	"--peer-cert-allowed-cn on all members")

// discoveryPaths are the routes with which a machine finds the cluster before it is a member. They
// change nothing, and return no keys.
var discoveryPaths = []string{
	"/members", "/version", "/health", "/downgrade/enabled",
	bootstrap.CandidatePath, bootstrap.PositionPath,
}

// peerGate keeps clients out of a peer port that trusts their CA. A peer can read and change all
// data, so a client could otherwise bypass the rules of the client port. The gate acts after the
// TLS handshake, because a joining member needs discoveryPaths, and because authentication can be
// enabled while a connection is open. It is safe for concurrent use.
type peerGate struct {
	// sharesCA reports whether the peer port accepts the certificates of clients.
	sharesCA func() bool
	// isRestricted is set if the flags alone deny some client certificates full access.
	isRestricted bool
	// ownFile has the certificate with which this member dials, or is "" for a pipe.
	ownFile string
	client  bootstrap.PeerClient
	log     *slog.Logger
	machine tenants
	member  atomic.Pointer[member.Server] // nil until the member is open

	mu sync.Mutex
	// names maps each known peer URL to its member's name. It keeps former members, which learn of
	// their removal from a peer.
	names           map[string]string
	queried, logged time.Time
}

func newPeerGate(c *Config, clients, peers *certificates, machine tenants) *peerGate {
	o := clients.Options
	isShared := func() bool {
		return peers.used() && clients.used() && peers.Options.TrustsClientsOf(o)
	}
	// The listeners keep their CAs while a file is unreadable, so a later read can only add one.
	atStart, readsPipe := isShared(), clients.readsPipe() || peers.readsPipe()
	g := &peerGate{
		sharesCA:     func() bool { return atStart || (!readsPipe && isShared()) },
		isRestricted: len(o.AllowedCNs)+len(o.AllowedHostnames) > 0 || o.CRLFile != "",
		client:       joiner{c}.peerClient(), log: c.Server.Logger, machine: machine,
		names: make(map[string]string),
	}
	if !readsPipe {
		g.ownFile = cmp.Or(peers.Options.ClientCertFile, peers.Options.CertFile)
	}
	g.addConfigured(&c.Server)
	if atStart && machine.HasData() { // logical clusters run before the member is open
		fs := c.Server.FS
		stored := store.Options{FS: fs, Dir: datadir.StatePath(fs, c.Server.DataDir)}
		rows, _ := store.ReadMembers(stored) // the member reports the error
		for _, m := range rows {
			g.add(m.Name, m.PeerURLs)
		}
	}
	return g
}

// addConfigured adds the members with which the member bootstraps or joins its cluster.
func (g *peerGate) addConfigured(c *member.Config) {
	for name, urls := range c.InitialCluster {
		// An http URL may be the default, whose host is in the certificates of many clients.
		if secureHosts(urls) != nil {
			g.add(name, urls)
		}
	}
	if c.Join != nil {
		for _, m := range c.Join.Members {
			g.add(m.Name, m.PeerURLs)
		}
	}
}

func (g *peerGate) add(name string, urls []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, u := range urls {
		g.names[u] = name
	}
}

// known returns the peer URLs and the names of all members that the gate has seen.
func (g *peerGate) known() (urls, names []string) {
	if server := g.member.Load(); server != nil {
		for _, m := range server.Local.Members() {
			g.add(m.Name, m.PeerURLs)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.names)), slices.Collect(maps.Values(g.names))
}

// isMember reports whether a certificate belongs to a known member.
func (g *peerGate) isMember(leaf *x509.Certificate) bool {
	urls, names := g.known()
	// While a cluster switches to TLS, members that still have http URLs dial with certificates.
	hosts := hostsOf(urls)
	if tlsconfig.NamesAny(leaf, hosts) {
		return true
	}
	// If this member dials with a certificate without its host, its peers presumably do too. They
	// then have either one common name, or each its own member name or host.
	own, name := tlsconfig.CertificatesIn(g.ownFile), leaf.Subject.CommonName
	if len(own) == 0 || tlsconfig.NamesAny(own[0], hosts) || name == "" {
		return false
	}
	ownName, names := own[0].Subject.CommonName, append(names, hosts...)
	return name == ownName || (slices.Contains(names, ownName) && slices.Contains(names, name))
}

// hostsOf returns the hosts of the URLs, with or without TLS.
func hostsOf(urls []string) (hosts []string) {
	for _, text := range urls {
		u, err := url.Parse(text)
		if err == nil && u.Hostname() != "" {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

// PeerCertificateNote describes why the peerGate of another member may reject this member's
// certificate, or returns "". The other members' certificates decide whether it does.
func (c Config) PeerCertificateNote() string {
	o, name := c.PeerTLS.Options, c.Server.Name
	file := cmp.Or(o.ClientCertFile, o.CertFile)
	if !c.HasPeers || c.PeerTLS.readsPipe() || c.ClientTLS.readsPipe() ||
		!o.TrustsClientsOf(c.ClientTLS.Options) {
		return ""
	}
	own, hosts := tlsconfig.CertificatesIn(file), hostsOf(c.Server.InitialCluster[name])
	if len(own) == 0 || len(hosts) == 0 || tlsconfig.NamesAny(own[0], hosts) {
		return ""
	}
	return fmt.Sprintf("the peer port trusts the CA of the clients, and %s names no host of this "+
		"member's peer URLs; once clients have restricted access, the peers reject it unless the "+
		"members' certificates all have one common name, or each its member name or host: set "+
		"--peer-cert-allowed-cn on all members (this certificate has %q)", file,
		own[0].Subject.CommonName)
}

// isNeeded reports whether a client may have less access than a peer. It is cheap.
func (g *peerGate) isNeeded() bool {
	server := g.member.Load()
	// Before the member is open, its data may have authentication.
	return server == nil || g.isRestricted || server.Auth.Unconfirmed() ||
		server.Local.AuthEnabled() || g.machine.HasClusters()
}

// check returns errNotMember unless the certificate belongs to a member. It may block.
func (g *peerGate) check(ctx context.Context, leaf *x509.Certificate, remote string) error {
	if g.isMember(leaf) {
		return nil
	}
	// A member that was down has missed the addition of others, and one of those may now lead.
	if tlsconfig.HasHosts(leaf) && g.isDue(&g.queried) {
		g.queryPeers(ctx)
		if g.isMember(leaf) {
			return nil
		}
	}
	if g.member.Load() != nil && g.isDue(&g.logged) {
		g.log.Warn("rejected connection on peer endpoint", "remote-addr", remote,
			"subject", leaf.Subject.String(), "error", errNotMember)
	}
	return errNotMember
}

// isDue reports whether peerGateInterval has passed since *last, and if so, resets that time.
func (g *peerGate) isDue(last *time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(*last) < peerGateInterval {
		return false
	}
	*last = time.Now()
	return true
}

// queryPeers adds the members that the known ones list.
func (g *peerGate) queryPeers(ctx context.Context) {
	urls, _ := g.known()
	var queries sync.WaitGroup
	for _, u := range urls {
		if secureHosts([]string{u}) != nil { // only TLS proves who responds
			queries.Go(func() { g.queryPeer(ctx, u) })
		}
	}
	queries.Wait()
}

func (g *peerGate) queryPeer(ctx context.Context, peerURL string) {
	found, err := g.client.Probe(ctx, bootstrap.Address{URL: peerURL})
	if err != nil || found.Cluster == nil { // the next rejection repeats the query
		return
	}
	if server := g.member.Load(); server != nil && found.Cluster.ID != server.Local.ClusterID() {
		return
	}
	for _, m := range found.Cluster.Members {
		g.add(m.Name, m.PeerURLs)
	}
}

// suspect returns the certificate of a connection if it may be a client's, and otherwise nil.
func (g *peerGate) suspect(chain []*x509.Certificate) *x509.Certificate {
	if len(chain) == 0 || !g.sharesCA() || g.isMember(chain[0]) {
		return nil
	}
	return chain[0]
}

// handler guards the HTTP routes of the peer port.
func (g *peerGate) handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := g.checkRequest(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (g *peerGate) checkRequest(r *http.Request) error {
	if r.TLS == nil || !g.isNeeded() {
		return nil
	}
	leaf := g.suspect(r.TLS.PeerCertificates)
	if leaf == nil {
		return nil
	}
	isDiscovery := r.Method == http.MethodGet && slices.Contains(discoveryPaths, r.URL.Path)
	isMachine := tlsconfig.CanServe(leaf)
	// A member without data need not know any of its peers yet, and has nothing to read.
	isStarting := g.member.Load() == nil
	if (isDiscovery && isMachine) || (isStarting && (isDiscovery || isMachine)) {
		return nil
	}
	return g.check(r.Context(), leaf, r.RemoteAddr)
}

// guard returns listeners for the same connections, which fail for callers that are not members.
func (g *peerGate) guard(listeners []net.Listener) (guarded []net.Listener) {
	for _, l := range listeners {
		guarded = append(guarded, guardedListener{l, g})
	}
	return guarded
}

type guardedListener struct {
	net.Listener
	gate *peerGate
}

func (l guardedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if state := portmux.State(conn); state != nil {
		if leaf := l.gate.suspect(state.PeerCertificates); leaf != nil {
			return &suspectConn{Wrapper: netutil.Wrapper{Conn: conn}, gate: l.gate, leaf: leaf}, nil
		}
	}
	return conn, nil
}

// suspectConn is a connection that works only while the gate is not needed, or once its caller has
// turned out to be a member.
type suspectConn struct {
	netutil.Wrapper
	gate     *peerGate
	leaf     *x509.Certificate
	isMember atomic.Bool
}

func (c *suspectConn) check() error {
	if c.isMember.Load() || !c.gate.isNeeded() {
		return nil
	}
	if err := c.gate.check(context.Background(), c.leaf, c.RemoteAddr().String()); err != nil {
		_ = c.Close()
		return err
	}
	c.isMember.Store(true)
	return nil
}

// Read checks the caller after it has waited, because the gate may have become needed meanwhile.
func (c *suspectConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		if err := c.check(); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (c *suspectConn) Write(b []byte) (int, error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
