package installers

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

type client = clientv3.Client

const (
	// domain is the DNS domain of the machines, as a headless service would provide it.
	domain = ".etcd." + namespace + ".svc.cluster.local"
	// adminDir holds ca.crt, admin.crt and admin.key on every machine of a cluster with TLS.
	adminDir     = "/admin"
	snapshotFile = backupDir + "/snapshot.db"
	keyPrefix    = "/test/"
)

// site is a few machines. Their members run in containers, which the installers define, so the
// harness provides only the clients, their credentials and the waits.
type site struct {
	*harness.Cluster
	node     *fakekubelet.Node
	configs  map[string]imageConfig
	machines []*machine

	// dataDir is the data directory on every machine.
	dataDir string
	// byName selects DNS names instead of IP addresses in the members' URLs.
	byName bool
	// keys is the number of keys that the cluster must contain.
	keys int
}

func newSite(t *testing.T) *site { return newSiteOf(t, 1, 3) }

// newSiteOf returns a site whose machines are numbered from first.
func newSiteOf(t *testing.T, first, count int) *site {
	c := &site{configs: map[string]imageConfig{}}
	c.Cluster = harness.NewCluster(t, harness.Config{Program: []string{}, Poll: poll})
	images := map[string]fakekubelet.Image{}
	for _, name := range append(ownImages(), etcd35Image, etcd36Image, etcd37Image) {
		images[name], c.configs[name] = loadImage(t, name)
	}
	var err error
	c.node, err = fakekubelet.NewNode(filepath.Join(c.Dir, "pods"), images)
	must(t, err)
	addresses := map[string][]netip.Addr{}
	for i := range count {
		m := &machine{t: t, site: c, name: fmt.Sprintf("node-%d", first+i)}
		m.host, err = c.node.NewHost()
		must(t, err)
		m.ip, m.root = m.host.Address.String(), filepath.Join(c.Dir, m.name)
		m.api = c.NewMember()
		m.api.Name, m.api.Log = m.name, c.node.Log(namespace, m.name)
		m.api.Client, m.api.Dial = "127.0.0.1:2379", m.host.Dial
		addresses[m.name+domain] = []netip.Addr{m.host.Address}
		c.machines = append(c.machines, m)
	}
	closeNames, err := fakekubelet.ServeNames(func(name string) ([]netip.Addr, bool) {
		return addresses[name], addresses[name] != nil
	})
	must(t, err)
	t.Cleanup(func() {
		for _, m := range c.machines {
			if log := m.api.Logged(); t.Failed() {
				t.Logf("end of the log of %s:\n%s", m.name, log[max(0, len(log)-5000):])
			}
		}
		c.kill()
		must(t, closeNames())
	})
	return c
}

// kill stops all members at once, without the delays of leadership transfers.
func (c *site) kill() {
	for _, m := range c.machines {
		if m.pod != nil {
			m.pod.Signal(os.Kill)
		}
		m.stop()
	}
}

// issueCertificates writes ca.crt, server.crt, server.key, peer.crt and peer.key to a directory on
// each machine, and selects TLS. The administrator's certificate has the common name root.
func (c *site) issueCertificates(dir string, user int) {
	issued := c.T.TempDir()
	ca := certtest.NewAuthority(c.T, issued, "ca")
	admin := ca.Issue("admin", "root")
	for _, m := range c.machines {
		for _, name := range []string{"server", "peer"} {
			ca.Issue(name, m.name, "127.0.0.1", m.ip, m.name+domain)
		}
		must(c.T, os.CopyFS(m.path(dir), os.DirFS(issued)))
		m.makeDir(dir, user)
	}
	c.useTLS(ca.File, admin.Cert, admin.Key)
}

// useTLS selects TLS with the given files of an administrator.
func (c *site) useTLS(ca, cert, key string) {
	dir := c.machines[0].path(adminDir)
	files := map[string]string{"ca.crt": ca, "admin.crt": cert, "admin.key": key}
	for _, m := range c.machines {
		for name, from := range files {
			must(c.T, copyFile(from, m.path(adminDir+"/"+name)))
		}
	}
	var err error
	c.TLS, err = transport.TLSInfo{
		TrustedCAFile: dir + "/ca.crt", CertFile: dir + "/admin.crt", KeyFile: dir + "/admin.key",
	}.ClientConfig()
	must(c.T, err)
}

// tlsFlags returns the flags for mutual TLS with the files of issueCertificates.
func tlsFlags(dir string) []string {
	return []string{
		"--client-cert-auth=true", "--trusted-ca-file=" + dir + "/ca.crt",
		"--cert-file=" + dir + "/server.crt", "--key-file=" + dir + "/server.key",
		"--peer-client-cert-auth=true", "--peer-trusted-ca-file=" + dir + "/ca.crt",
		"--peer-cert-file=" + dir + "/peer.crt", "--peer-key-file=" + dir + "/peer.key",
	}
}

func (c *site) url(host string, port int) string { return c.URL(fmt.Sprint(host, ":", port)) }

func (m *machine) url(port int) string {
	if m.site.byName {
		return m.site.url(m.name+domain, port)
	}
	return m.site.url(m.ip, port)
}

func (m *machine) peerURL() string   { return m.url(2380) }
func (m *machine) clientURL() string { return m.url(2379) }

// initialCluster returns the value of --initial-cluster for the machines.
func initialCluster(machines ...*machine) string {
	var members []string
	for _, m := range machines {
		members = append(members, m.name+"="+m.peerURL())
	}
	return strings.Join(members, ",")
}

// tryCall connects to the machine's member over loopback and calls f.
func (m *machine) tryCall(ctx context.Context, f func(context.Context, *client) error) error {
	config := m.api.ClientConfig()
	config.Context = ctx
	c, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c)
}

// call repeats tryCall until it succeeds, as all of the installers do.
func (m *machine) call(what string, f func(context.Context, *client) error) {
	m.t.Helper()
	m.site.Until(what+" on "+m.name, func(ctx context.Context) error { return m.tryCall(ctx, f) })
}

// findMember returns the member of a machine, or nil.
func findMember(ctx context.Context, c *client, m *machine) (*etcdserverpb.Member, error) {
	list, err := c.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, member := range list.Members {
		if slices.Contains(member.PeerURLs, m.peerURL()) {
			return member, nil
		}
	}
	return nil, nil
}

// addLearner adds a machine through the first member, and returns its value of --initial-cluster.
func (c *site) addLearner(m *machine) string {
	c.T.Helper()
	var members []string
	c.machines[0].call("adding "+m.name, func(ctx context.Context, cl *client) error {
		_, err := cl.MemberAddAsLearner(clientv3.WithRequireLeader(ctx), []string{m.peerURL()})
		if err != nil && !errors.Is(err, rpctypes.ErrPeerURLExist) {
			return err
		}
		list, err := cl.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, member := range list.Members {
			if member.PeerURLs[0] == m.peerURL() {
				member.Name = m.name
			}
			members = append(members, member.Name+"="+member.PeerURLs[0])
		}
		return nil
	})
	return strings.Join(members, ",")
}

// promote promotes a learner once it has published its name, as kubeadm does.
func (c *site) promote(m *machine) {
	c.T.Helper()
	c.machines[0].call("promoting "+m.name, func(ctx context.Context, cl *client) error {
		member, err := findMember(ctx, cl, m)
		if err != nil || member == nil || member.Name != m.name {
			return fmt.Errorf("the learner has not started: %v, %v", member, err)
		}
		if member.IsLearner {
			_, err = cl.MemberPromote(ctx, member.ID)
		}
		return err
	})
	m.awaitReady()
}

// removeMember removes a machine's member through another member, or through itself. Installers
// expect the removed member to exit.
func (c *site) removeMember(m, through *machine) {
	c.T.Helper()
	var id uint64
	through.call("finding "+m.name, func(ctx context.Context, cl *client) error {
		member, err := findMember(ctx, cl, m)
		id = member.GetID()
		return err
	})
	c.Until("the removal of "+m.name, func(ctx context.Context) error {
		if m.pod.States()[0].Done {
			return nil
		}
		return through.tryCall(ctx, func(ctx context.Context, cl *client) error {
			_, err := cl.MemberRemove(ctx, id)
			return err
		})
	})
	if status := m.awaitExit(); status != 0 {
		c.T.Fatalf("the removed member exited with status %d", status)
	}
	m.stop()
}

// write adds a key through each running member, and then checks all keys.
func (c *site) write() {
	c.T.Helper()
	for _, m := range c.running() {
		m.call("a write", func(ctx context.Context, cl *client) error {
			_, err := cl.Put(ctx, fmt.Sprint(keyPrefix, c.keys), m.name)
			return err
		})
		c.keys++
	}
	c.check()
}

// check verifies that the running members form one cluster of voters with the expected keys.
func (c *site) check() {
	c.T.Helper()
	for _, m := range c.running() {
		m.call("a read", func(ctx context.Context, cl *client) error {
			keys, err1 := cl.Get(ctx, keyPrefix, clientv3.WithPrefix())
			list, err2 := cl.MemberList(ctx)
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			if len(keys.Kvs) != c.keys || len(list.Members) != len(c.running()) ||
				slices.ContainsFunc(list.Members, (*etcdserverpb.Member).GetIsLearner) {
				c.T.Fatalf("%s has %d keys and the members %v; expected %d keys and %d voters",
					m.name, len(keys.Kvs), list.Members, c.keys, len(c.running()))
			}
			return nil
		})
	}
}

func (c *site) running() []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines),
		func(m *machine) bool { return m.pod == nil })
}

// saveSnapshot saves and verifies a snapshot with the tools in Kvorum's image.
func (m *machine) saveSnapshot() {
	m.t.Helper()
	config := m.api.ClientConfig()
	save := container{
		image: kvorumImage, command: []string{"etcdctl", "snapshot", "save", snapshotFile},
		env:    []string{"ETCDCTL_ENDPOINTS=" + m.api.Endpoint()},
		mounts: []string{backupDir, adminDir},
	}
	if config.TLS != nil {
		save.env = append(save.env, "ETCDCTL_CACERT="+adminDir+"/ca.crt",
			"ETCDCTL_CERT="+adminDir+"/admin.crt", "ETCDCTL_KEY="+adminDir+"/admin.key")
	}
	if config.Username != "" {
		save.env = append(save.env, "ETCDCTL_USER="+config.Username+":"+config.Password)
	}
	m.run(save)
	save.command = []string{"etcdutl", "snapshot", "status", snapshotFile}
	m.run(save)
}

// restoreSnapshot fills the empty data directory with etcdutl. Talos and k0s call the same code as
// a library.
func (m *machine) restoreSnapshot(user int, members ...*machine) {
	m.t.Helper()
	dir := m.site.dataDir
	m.run(container{image: kvorumImage, mounts: []string{backupDir, dir}, command: []string{
		"etcdutl", "snapshot", "restore", snapshotFile, "--data-dir=" + dir, "--name=" + m.name,
		"--initial-cluster=" + initialCluster(members...),
		"--initial-advertise-peer-urls=" + m.peerURL(),
	}})
	m.makeDir(dir, user)
}

// restoreAll restores the snapshot on every machine, and restarts the previous containers.
func (c *site) restoreAll() {
	for _, m := range c.machines {
		m.restoreSnapshot(m.member.user, c.machines...)
	}
	for _, m := range c.machines {
		m.start(m.member)
	}
	for _, m := range c.machines {
		m.awaitReady()
	}
}
