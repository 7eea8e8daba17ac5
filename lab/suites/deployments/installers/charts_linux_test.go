package installers

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// chart replays a Helm chart whose StatefulSet lists all members in --initial-cluster.
type chart struct {
	*site
	// pod returns the container of a member for a value of --initial-cluster-state.
	pod func(m *machine, state string) container
	// afterInstall, if set, runs when a new cluster is ready.
	afterInstall func()
	// rootPassword is the password with which a new Kvorum cluster enables authentication.
	rootPassword string
}

func (in chart) startPod(m *machine, image, state string) {
	c := in.pod(m, state)
	c.image = image
	m.start(c)
}

func (in chart) install(image string) {
	in.User, in.Password = "", ""
	if in.rootPassword != "" && image == kvorumImage {
		in.User, in.Password = "root", in.rootPassword
	}
	for _, m := range in.machines {
		in.startPod(m, image, "new")
	}
	for _, m := range in.machines {
		m.awaitReady()
	}
	if in.afterInstall != nil {
		in.afterInstall()
	}
}

// join follows the recipe for replacing a member.
func (in chart) join(m *machine, image string) {
	in.addLearner(m)
	in.startPod(m, image, "existing")
	in.promote(m)
}

func (in chart) restart(m *machine, image string) {
	m.start(m.withImage(image))
	m.awaitReady()
}

func (in chart) reset(m *machine) {
	in.removeMember(m, in.machines[0])
	m.remove(in.dataDir + "/member")
}

func (in chart) restore() { in.restoreAll() }

// TestKamaji replays the chart kamaji-etcd 0.17.0 and its scripts, and the calls with which Kamaji
// manages a tenant (internal/datastore/etcd.go).
func TestKamaji(t *testing.T) {
	if !isolated(t) {
		return
	}
	const pki = "/etc/etcd/pki"
	c := newSite(t)
	c.dataDir, c.byName = "/var/run/etcd", true
	c.issueCertificates(pki, 0)
	pod := func(m *machine, state string) container {
		command := append([]string{
			"etcd", "--data-dir=" + c.dataDir, "--name=" + m.name, "--initial-cluster-state=new",
			"--initial-cluster=" + initialCluster(c.machines...), "--initial-cluster-token=kamaji",
			"--initial-advertise-peer-urls=" + m.peerURL(),
			"--advertise-client-urls=" + m.clientURL(),
			"--listen-client-urls=https://0.0.0.0:2379", "--listen-peer-urls=https://0.0.0.0:2380",
			"--listen-metrics-urls=http://0.0.0.0:2381", "--auto-compaction-mode=periodic",
			"--auto-compaction-retention=5m", "--snapshot-count=10000",
			"--quota-backend-bytes=8589934592",
		}, tlsFlags(pki)...)
		if state != "new" { // set through extraArgs
			command = append(command, "--initial-cluster-state="+state)
		}
		return container{
			command: command, mounts: []string{c.dataDir, pki},
			probes: []string{"http://" + m.ip + ":2381/livez"},
		}
	}
	afterInstall := func() {
		c.enableAuth("")
		addKamajiTenant(c)
	}
	c.runLifecycle(chart{site: c, pod: pod, afterInstall: afterInstall}, etcd36Image)
}

func addKamajiTenant(c *site) {
	const tenant = "tenant"
	c.machines[0].call("adding a tenant", func(ctx context.Context, cl *client) error {
		if _, err := cl.UserGet(ctx, tenant); !errors.Is(err, rpctypes.ErrUserNotFound) {
			_, _ = cl.UserDelete(ctx, tenant) // left by an attempt that timed out
			return fmt.Errorf("expected no user: %v", err)
		}
		_, err1 := cl.UserAddWithOptions(ctx, tenant, "",
			&clientv3.UserAddOptions{NoPassword: true})
		_, _ = cl.RoleAdd(ctx, tenant) // the next two calls fail without the role
		_, err2 := cl.RoleGrantPermission(ctx, tenant, "/tenant/", "/tenant0",
			clientv3.PermissionType(clientv3.PermReadWrite))
		_, err3 := cl.UserGrantRole(ctx, tenant, tenant)
		_, err4 := cl.AuthStatus(ctx)
		return errors.Join(err1, err2, err3, err4)
	})
}

// enableAuth creates the user root and enables authentication. Without a password, root
// authenticates with its certificate.
func (c *site) enableAuth(password string) {
	c.machines[0].call("creating root", func(ctx context.Context, cl *client) error {
		// If either call fails for another reason than a repeated attempt, so does the last one.
		_, _ = cl.UserAddWithOptions(ctx, "root", password,
			&clientv3.UserAddOptions{NoPassword: password == ""})
		_, _ = cl.RoleAdd(ctx, "root")
		_, err := cl.UserGrantRole(ctx, "root", "root")
		return err
	})
	if password != "" {
		c.User, c.Password = "root", password
	}
	c.machines[0].call("enabling authentication", func(ctx context.Context, cl *client) error {
		_, err := cl.AuthEnable(ctx)
		return err
	})
}

// writeTokenKeys writes the RSA key pair jwt.key and jwt.pub to a directory on each machine.
func (c *site) writeTokenKeys(dir string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(c.T, err)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	must(c.T, err)
	for _, m := range c.machines {
		m.makeDir(dir, 0)
		certtest.Write(c.T, m.path(dir+"/jwt.key"), "RSA PRIVATE KEY",
			x509.MarshalPKCS1PrivateKey(key))
		certtest.Write(c.T, m.path(dir+"/jwt.pub"), "PUBLIC KEY", public)
	}
}

const (
	bitnamiUser   = 1001
	bitnamiVolume = "/bitnami/etcd"
	bitnamiTokens = "/opt/bitnami/etcd/certs/token"
)

// newBitnamiChart replays Bitnami's etcd chart with deploy/installers/bitnami-values.yaml. The
// chart sets no command, and configures the member through the environment.
func newBitnamiChart(t *testing.T, env ...string) chart {
	c := newSite(t)
	c.dataDir, c.byName = bitnamiVolume+"/data", true
	c.writeTokenKeys(bitnamiTokens)
	for _, m := range c.machines {
		m.makeDir(bitnamiVolume, bitnamiUser)
		m.makeDir(bitnamiTokens, bitnamiUser)
	}
	return chart{site: c, pod: func(m *machine, state string) container {
		return container{
			user: bitnamiUser, mounts: []string{bitnamiVolume, bitnamiTokens},
			probes: []string{"http://" + m.ip + ":2379/livez", "http://" + m.ip + ":2379/readyz"},
			env: append([]string{
				"ETCD_ON_K8S=yes", "ETCD_START_FROM_SNAPSHOT=no", "ETCD_DISASTER_RECOVERY=no",
				"ETCD_CLUSTER_DOMAIN=" + domain[1:], "ETCD_NAME=" + m.name,
				"ETCD_DATA_DIR=" + c.dataDir, "ETCD_LOG_LEVEL=info",
				"ETCD_ADVERTISE_CLIENT_URLS=" + m.clientURL() + "," + c.url(domain[1:], 2379),
				"ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379",
				"ETCD_INITIAL_ADVERTISE_PEER_URLS=" + m.peerURL(),
				"ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380",
				"ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s",
				"ETCD_INITIAL_CLUSTER_STATE=" + state,
				"ETCD_INITIAL_CLUSTER=" + initialCluster(c.machines...),
				// Kubernetes adds these variables if the service is named etcd.
				"ETCD_PORT=tcp://10.0.0.9:2379", "ETCD_SERVICE_HOST=10.0.0.9",
			}, env...),
		}
	}}
}

// TestAPISIX replays Bitnami's chart 12.0.18 as APISIX's chart 2.14.0 configures it, with the
// optional root password.
func TestAPISIX(t *testing.T) {
	if !isolated(t) {
		return
	}
	const password = "a-root-password"
	in := newBitnamiChart(t, "ETCD_ROOT_PASSWORD="+password, "ETCD_BCRYPT_COST=4",
		"ETCD_AUTO_COMPACTION_MODE=periodic", "ETCD_AUTO_COMPACTION_RETENTION=1h",
		"ETCD_AUTH_TOKEN=jwt,priv-key="+bitnamiTokens+"/jwt.key,sign-method=RS256,ttl=10m")
	in.rootPassword = password
	in.afterInstall = func() {
		if in.User == "" { // etcd's image ignores the variable
			in.enableAuth(password)
		}
		// APISIX uses the JSON gateway.
		in.Until("a login through the gateway", func(ctx context.Context) error {
			_, err := in.machines[0].request(ctx, "http://127.0.0.1:2379/v3/auth/authenticate",
				`{"name":"root","password":"`+password+`"}`)
			return err
		})
	}
	in.runLifecycle(in, etcd36Image)
	for line := range strings.Lines(in.machines[0].api.Logged()) {
		// etcd itself logs the values of unknown variables, from its package flags.
		if strings.Contains(line, password) && !strings.Contains(line, `"caller":"flags/`) {
			t.Errorf("the log contains the root password: %s", line)
		}
	}
}

// TestMilvus replays Bitnami's chart 8.12.0 as Milvus's chart 5.0.19 configures it, but with etcd's
// default election timeout to save time.
func TestMilvus(t *testing.T) {
	if !isolated(t) {
		return
	}
	in := newBitnamiChart(t, "ETCD_AUTO_COMPACTION_MODE=revision",
		"ETCD_AUTO_COMPACTION_RETENTION=1000", "ETCD_QUOTA_BACKEND_BYTES=4294967296")
	in.runLifecycle(in, etcd35Image)
}
