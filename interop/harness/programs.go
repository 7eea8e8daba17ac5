package harness

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/interop/programs"
)

// dialTimeout limits a client's first authentication.
const dialTimeout = 90 * time.Second

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Builder returns programs.Default.
func Builder(t testing.TB) programs.Builder {
	t.Helper()
	b, err := programs.Default()
	Must(t, err)
	return b
}

// built maps the name of a program to a function that builds it once.
var built sync.Map

// Program returns the executable of "kvorum", of "etcdutl", or of etcd "3.5", "3.6" or "3.7". It
// builds each program once in a test process.
func Program(t testing.TB, name string) string {
	t.Helper()
	b := Builder(t)
	build, known := map[string]func(context.Context) (string, error){
		"kvorum": b.Kvorum, "etcdutl": b.Etcdutl, "3.5": b.Etcd35, "3.6": b.Etcd36, "3.7": b.Etcd,
	}[name]
	if !known {
		t.Fatalf("unknown program %q", name)
	}
	once, _ := built.LoadOrStore(name, sync.OnceValues(func() (string, error) {
		return build(context.Background())
	}))
	path, err := once.(func() (string, error))()
	Must(t, err)
	return path
}

// Ports reserves n addresses on loopback, as host:port.
func Ports(t testing.TB, n int) []string {
	t.Helper()
	addresses, err := procs.FreePorts(n)
	Must(t, err)
	return addresses
}

// Port reserves a port on loopback.
func Port(t testing.TB) string {
	t.Helper()
	_, port, _ := strings.Cut(Ports(t, 1)[0], ":")
	return port
}

// Start starts a cluster and waits until it is ready. The cleanup kills the members, and logs the
// end of their output if the test has failed.
func Start(t testing.TB, cfg procs.Config) *procs.Cluster {
	t.Helper()
	c, err := procs.Start(t.Context(), cfg)
	Must(t, err)
	t.Cleanup(func() {
		c.Kill()
		for _, m := range c.Members {
			if t.Failed() {
				t.Logf("the log of %s ends with:\n%s", m.Name, m.LogTail())
			}
		}
	})
	return c
}

// Connect returns an etcd client that logs nothing.
func Connect(t testing.TB, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.Logger = zap.NewNop()
	c, err := clientv3.New(cfg)
	Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// ConnectEach returns a client for each member. user is empty without authentication.
func ConnectEach(t testing.TB, c *procs.Cluster, user, password string) (all []*clientv3.Client) {
	t.Helper()
	for _, m := range c.Members {
		all = append(all, Connect(t, clientv3.Config{
			Endpoints: []string{m.Client}, DialTimeout: dialTimeout, Username: user,
			Password: password,
		}))
	}
	return all
}
