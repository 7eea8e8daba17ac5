package applications

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// The servers.
const kvorum, etcd = "Kvorum", "etcd"

const (
	members = 3
	// applicationHost is the host of all applications. The members have the hosts before it.
	applicationHost = members
	user, password  = "app", "secret"
	// bcryptCost is low, because all clients log in again after a restart, on a shared machine.
	bcryptCost = "4"
	// sharedName is in the certificate of every member. Some clients verify one name for all.
	sharedName = "store.test"
)

// setup is a kind of cluster.
type setup struct {
	name string
	// migrateFrom is the version of etcd on which both clusters start. If it is empty, Kvorum
	// bootstraps its cluster, and is compared with etcd 3.7.
	migrateFrom string
	auth        bool
	// fromInit selects the configuration of "kvorum init". etcd gets the same certificates.
	fromInit bool
}

var setups = []setup{
	{name: "plain"},
	{name: "migrated", migrateFrom: "3.5", auth: true},
	{name: "init", auth: true, fromInit: true},
}

// lab is one cluster with its network and its applications.
type lab struct {
	*harness.Cluster
	setup   setup
	server  string
	network *faults.Switch
	// admin is connected to all members, as root.
	admin   *clientv3.Client
	workers []*worker
}

func startLab(t *testing.T, s setup, server string) *lab {
	network, err := faults.NewSwitch(members+1, 1)
	harness.Must(t, err)
	t.Cleanup(network.Close)
	l := &lab{setup: s, server: server, network: network}
	cfg := harness.Config{Size: members, Network: network, MayExit: true, Poll: patience}
	cfg.Poll.Interval = 200 * time.Millisecond
	switch {
	case s.migrateFrom != "":
		cfg.Program = []string{harness.Program(t, s.migrateFrom)}
	case server == etcd:
		cfg.Program = []string{harness.Program(t, "3.7")}
	}
	l.Cluster = harness.NewCluster(t, cfg)
	if s.fromInit {
		l.useInit()
	}
	for _, m := range l.Members {
		if !s.fromInit || server == etcd {
			m.Flags = append(m.Flags, "--bcrypt-cost="+bcryptCost)
		}
	}
	l.Start(l.Members...)
	if s.auth {
		l.addUser()
	}
	l.connectAdmin()
	return l
}

func (l *lab) connectAdmin() {
	cfg := l.ClientConfig(l.Endpoints()...)
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(l.network.Dial))
	l.Until("the administrator logs in", func(context.Context) (err error) {
		l.admin, err = clientv3.New(cfg)
		return err
	})
	admin := l.admin
	l.T.Cleanup(func() { _ = admin.Close() })
}

// initFile returns the path of a file that "kvorum init" has written.
func (l *lab) initFile(name ...string) string {
	return filepath.Join(append([]string{l.Dir, "init"}, name...)...)
}

// useInit runs "kvorum init", and configures the members with its files.
func (l *lab) useInit() {
	line := []string{
		harness.Program(l.T, "kvorum"), "init", l.initFile(), "--client", user,
		"--san", sharedName,
	}
	for _, m := range l.Members {
		line = append(line, m.Name+"="+m.Client)
	}
	_, err := l.Run(line...)
	harness.Must(l.T, err)
	config, err := tlsconfig.Options{
		TrustedCAFile: l.initFile("ca.crt"), CertFile: l.initFile("clients", "root.crt"),
		KeyFile: l.initFile("clients", "root.key"),
	}.Client()
	harness.Must(l.T, err)
	l.TLS = config()
	l.Args = l.etcdArgsWithCertificates
	if l.server == etcd {
		return
	}
	for _, m := range l.Members {
		path := l.initFile(m.Name, "kvorum.yaml")
		text, err := os.ReadFile(path)
		harness.Must(l.T, err)
		here := strings.NewReplacer("/etc/kvorum", l.initFile(m.Name),
			"/var/lib/kvorum/data", m.Dir)
		edited := here.Replace(string(text)) + "bcrypt-cost: " + bcryptCost + "\n"
		harness.Must(l.T, os.WriteFile(path, []byte(edited), 0o600))
	}
	l.Args = func(m *harness.Member) []string {
		return []string{"--config-file=" + l.initFile(m.Name, "kvorum.yaml")}
	}
}

// etcdArgsWithCertificates requires client certificates, but omits --client-cert-auth, with which
// etcd's JSON gateway rejects every certificate that has a common name.
func (l *lab) etcdArgsWithCertificates(m *harness.Member) []string {
	args := m.EtcdArgs()
	for _, f := range [][2]string{
		{"cert-file", "server.crt"}, {"key-file", "server.key"}, {"trusted-ca-file", "ca.crt"},
		{"client-cert-file", "root.crt"}, {"client-key-file", "root.key"},
		{"peer-cert-file", "peer.crt"}, {"peer-key-file", "peer.key"},
		{"peer-trusted-ca-file", "peer-ca.crt"},
	} {
		args = append(args, "--"+f[0]+"="+l.initFile(m.Name, f[1]))
	}
	return args
}

// addUser adds the user of the applications, which may use all keys, and enables authentication.
func (l *lab) addUser() {
	client := l.Members[0].Etcd()
	ctx, cancel := context.WithTimeout(l.Ctx, l.Poll.Timeout)
	defer cancel()
	_, err1 := client.UserAdd(ctx, user, password)
	_, err2 := client.RoleAdd(ctx, user)
	_, err3 := client.RoleGrantPermission(ctx, user, "\x00", "\x00",
		clientv3.PermissionType(clientv3.PermReadWrite))
	_, err4 := client.UserGrantRole(ctx, user, user)
	harness.Must(l.T, errors.Join(err1, err2, err3, err4))
	if !l.setup.fromInit || l.server == etcd {
		l.EnableAuth("root-" + password)
	}
}
