package drills

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

const (
	// loadPrefix has the keys that change during a drill.
	loadPrefix = "load/"
	// ownerKey has the name of its store.
	ownerKey = "public/owner"
)

// store is the root or a logical cluster, with what the oracle expects of it.
type store struct {
	name      string
	id        string   // as of the last put; deleted clusters can share a name
	port      string   // empty for the root
	admin     string   // the common name of its administrator's certificate
	settings  []string // the flags of "kvorum cluster create"
	client    *clientv3.Client
	load      *load.Writes // nil while the clients are stopped
	loadBegan time.Time
	events    clientv3.WatchChan // of the load
	unwatch   func()

	contents []string     // see drill.contents
	writes   []load.Write // those of the stopped loads that must exist
	revision int64        // the highest that a client has seen
}

func (d *drill) newStore(name, port, admin string) *store {
	s := &store{name: name, port: port, admin: admin}
	s.client = d.connect(admin, d.endpoints(s)...)
	d.stores = append(d.stores, s)
	return s
}

func (d *drill) tenants() []*store { return d.stores[1:] }

// createTenants creates shop on the first machines, and blog on the last. In a secured
// installation, shop belongs to a certificate, and blog has authentication.
func (d *drill) createTenants() {
	shop := d.newStore("shop", harness.Port(d.T), "shop")
	blog := d.newStore("blog", harness.Port(d.T), "root")
	blog.settings = []string{"--auto-compaction-retention=2h"}
	if d.has(secured) {
		shop.settings = append(shop.settings, "--client-name=shop")
	}
	for _, s := range d.tenants() {
		d.createTenant(s)
		d.populate(s)
	}
}

func (d *drill) createTenant(s *store, source ...string) {
	create := []string{"cluster", "create", s.name, "--port=" + s.port, "--quota=" + d.tenantQuota}
	if d.has(secured) && s.admin == "root" && source == nil {
		create = append(create, "--root-password="+rootPassword)
	}
	switch s.name {
	case "shop":
		create = append(create, "--machines="+names(d.Members[:d.voters]))
	case "blog":
		create = append(create, "--machines="+names(d.Members[d.learners:]))
	}
	d.admin(slices.Concat(create, s.settings, source)...)
}

// populate writes the keys first, and then everything that does not raise the revision.
func (d *drill) populate(s *store) {
	defer d.holdFaults()() // a sweep also fails calls during the installation
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	c, must := s.client, func(_ any, err error) { d.must(err) }
	d.put(s, ownerKey, s.name)
	d.put(s, "ballast", randomValue(d.ballastBytes))
	lease, err := c.Grant(ctx, 7200)
	d.must(err)
	must(c.Put(ctx, "leased", "value", clientv3.WithLease(lease.ID)))
	must(c.Grant(ctx, 3600))
	must(keyspb.NewQuotasClient(c.ActiveConnection()).Set(ctx,
		&keyspb.QuotaSetRequest{Prefix: []byte("public/"), MaxKeys: 100}))
	must(c.RoleAdd(ctx, "readers"))
	must(c.RoleGrantPermission(ctx, "readers", "public/", "public0",
		clientv3.PermissionType(clientv3.PermRead)))
	must(c.UserAddWithOptions(ctx, "reader", "", &clientv3.UserAddOptions{NoPassword: true}))
	must(c.UserGrantRole(ctx, "reader", "readers"))
	if d.has(secured|migrated) && s == d.root { // the other stores are closed from the start
		must(c.UserAdd(ctx, "root", rootPassword))
		must(c.UserGrantRole(ctx, "root", "root"))
		must(c.AuthEnable(ctx))
	}
}

// randomValue returns a value that cannot be compressed.
func randomValue(sizeBytes int) string {
	value := make([]byte, sizeBytes)
	rand.Read(value)
	return string(value)
}

// put waits until a store accepts a write, and returns its revision.
func (d *drill) put(s *store, key, value string) (revision int64) {
	d.await(s.name+" accepts a write", func(ctx context.Context) error {
		resp, err := s.client.Put(ctx, key, value)
		if err == nil {
			revision, s.id = resp.Header.Revision, fmt.Sprintf("%x", resp.Header.ClusterId)
		}
		return err
	})
	s.revision = max(s.revision, revision)
	return revision
}

// awaitWritable waits for the end of an outage.
func (d *drill) awaitWritable() {
	for _, s := range d.stores {
		d.put(s, loadPrefix+"probe", "")
	}
}

// startClients writes to every store until stopClients.
func (d *drill) startClients() {
	for _, s := range d.stores {
		prefix := loadPrefix + s.name + "@" + rand.Text()
		ctx, cancel := context.WithCancel(d.Ctx)
		s.loadBegan, s.unwatch = time.Now(), cancel
		s.events = s.client.Watch(ctx, prefix, clientv3.WithPrefix(),
			clientv3.WithRev(s.revision+1))
		s.load = load.Start(d.Ctx, d.T, load.Config{
			Writers: 1, Interval: 200 * time.Millisecond, Timeout: requestTimeout, Drain: true,
			Write: load.Puts(prefix, s.client),
		})
	}
	d.awaitClients("with all machines running")
}

// awaitClients waits until each store has acknowledged a write that was sent after this call.
func (d *drill) awaitClients(when string) {
	for _, s := range d.stores {
		if err := s.load.AwaitEach(d.Ctx, *patience, 2); err != nil {
			d.T.Fatalf("%s accepts no writes %s: %v", s.name, when, err)
		}
	}
}

// stopClients fails the drill if a request has failed.
func (d *drill) stopClients() {
	for _, s := range d.stores {
		if s.load == nil {
			continue
		}
		s.load.Stop()
		if err := s.load.Err(); err != nil && !d.disturbedSince(s.loadBegan) {
			d.T.Fatalf("planned work has failed requests to %s: %v", s.name, err)
		}
		d.checkEvents(s)
		s.unwatch()
		s.writes = append(s.writes, s.load.Acked()...)
		s.revision, s.load = max(s.revision, s.load.Newest()), nil
	}
}

// setMembers changes the machines to which clients and commands connect.
func (d *drill) setMembers(members ...*harness.Member) {
	d.Members = members
	for _, s := range d.stores {
		s.client.SetEndpoints(d.endpoints(s)...)
	}
}

func (d *drill) endpoints(s *store) (urls []string) {
	for _, m := range d.Members {
		urls = append(urls, d.endpoint(s, m))
	}
	return urls
}

func (d *drill) endpoint(s *store, m *harness.Member) string {
	host, port, _ := net.SplitHostPort(m.Client)
	return d.URL(net.JoinHostPort(host, cmp.Or(s.port, port)))
}

// connect returns a client that presents a user's certificate, if the installation is secured.
func (d *drill) connect(user string, endpoints ...string) *clientv3.Client {
	cfg := d.ClientConfig(endpoints...)
	cfg.DialKeepAliveTime, cfg.DialKeepAliveTimeout = requestTimeout, requestTimeout
	if cfg.DialTimeout = 0; d.has(secured) {
		cfg.TLS = d.clientTLS(user)
	}
	client, err := clientv3.New(cfg)
	d.must(err)
	d.T.Cleanup(func() { _ = client.Close() })
	return client
}

func (d *drill) issueClientCertificates() {
	for _, user := range []string{"root", "shop", "reader", "stranger"} {
		d.CA.Issue(user, user)
	}
	d.TLS = d.clientTLS("root")
}

func (d *drill) certificate(user string) certtest.Pair {
	path := filepath.Join(d.Dir, user)
	return certtest.Pair{Cert: path + ".crt", Key: path + ".key"}
}

func (d *drill) clientTLS(user string) *tls.Config { return d.tlsConfig(user, d.CA.File) }

func (d *drill) tlsConfig(user, caFile string) *tls.Config {
	pair := d.certificate(user)
	options := tlsconfig.Options{TrustedCAFile: caFile, CertFile: pair.Cert, KeyFile: pair.Key}
	config, err := options.Client()
	d.must(err)
	return config()
}
