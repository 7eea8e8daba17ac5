package harness

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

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

// Program returns the executable of "kvorum", "kvorum-lab", "etcdctl" or "etcdutl", or of etcd
// "3.5", "3.6" or "3.7". It builds each program once in a test process.
func Program(t testing.TB, name string) string {
	t.Helper()
	b := Builder(t)
	build, known := map[string]func(context.Context) (string, error){
		"kvorum": b.Kvorum, "kvorum-lab": b.Lab, "etcdctl": b.Etcdctl, "etcdutl": b.Etcdutl,
		"3.5": b.Etcd35, "3.6": b.Etcd36, "3.7": b.Etcd,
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
