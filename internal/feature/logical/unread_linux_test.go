package logical_test

import (
	"context"
	"crypto/tls"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// unreadableEntry returns a disk on which m1 cannot read the entry of a while failing is set.
func (f *fleet) unreadableEntry(failing *atomic.Bool) vfs.FS {
	entry := filepath.Join(f.dataDir(1), "clusters", "a-*.json")
	return errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		matches, _ := filepath.Match(entry, op.Path)
		if matches && op.Kind == errorfs.OpOpen && failing.Load() {
			return syscall.EIO
		}
		return nil
	}))
}

// expectNoWrite fails the test if m1 accepts a write within a time that covers its retries.
func (f *fleet) expectNoWrite(t *testing.T, port int) {
	t.Helper()
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
		c := f.client(f.tls, port, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("misplaced")})
		<-ctx.Done()
		cancel()
		f.must(c.Close())
		if err == nil {
			t.Fatal("m1 accepted a write")
		}
	}
}

// startWithTLS starts a fleet of one machine on disk, and returns the configurations of a client
// of the root and of one whose certificate is named "tenant". The fleet uses the former.
func (f *fleet) startWithTLS(t *testing.T, disk vfs.FS) (admin, tenant *tls.Config) {
	ca := certtest.NewAuthority(t, f.dir, "ca")
	as := func(name string) *tls.Config {
		pair := ca.Issue(name, name)
		config, err := tlsconfig.Options{
			CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File,
		}.Client()
		f.must(err)
		return config()
	}
	admin, tenant = as("admin"), as("tenant")
	machine := ca.Issue("m1", "m1", f.subnet+"1")
	f.tls, f.tune = admin, func(_ int, cfg *node.Config) {
		cfg.Clients[0].Scheme = "https"
		cfg.ClientTLS.Options = tlsconfig.Options{
			CertFile: machine.Cert, KeyFile: machine.Key, TrustedCAFile: ca.File,
			ClientCertAuth: true,
		}
		cfg.Server.Tuning.ClientCertAuth = true
		cfg.Server.FS = disk
	}
	f.startAll()
	return admin, tenant
}

func TestClusterWithUnreadEntryStillExists(t *testing.T) {
	f := newFleet(t, 1)
	var failing atomic.Bool
	admin, tenant := f.startWithTLS(t, f.unreadableEntry(&failing))
	req := f.request("a", "m1")
	req.Settings.ClientNames = []string{"tenant"}
	f.create(req)
	f.tls = tenant
	f.put(clientPort, "k", "v")

	f.stop(1)
	failing.Store(true)
	f.startAll()
	f.expectNoWrite(t, clientPort)
	root := f.client(admin, clientPort, 1)
	defer root.Close()
	if _, err := root.ClusterCreate(t.Context(), req, nil, nil); code(err) != codes.AlreadyExists {
		t.Errorf("creating the cluster again: %v", err)
	}
	failing.Store(false)
	f.expect(clientPort, "k", "v")
}

// TestOnlyEntryIsCorrupt checks that a tenant's clients do not reach the root while nothing tells
// them from the root's, and that they reach their cluster once the file is repaired.
func TestOnlyEntryIsCorrupt(t *testing.T) {
	f := newFleet(t, 1)
	admin, tenant := f.startWithTLS(t, vfs.Default)
	f.put(clientPort, "k", "root")
	f.stop(1)
	earlierRoot := filepath.Join(f.dir, "earlier")
	f.must(os.CopyFS(earlierRoot, os.DirFS(f.dataDir(1))))
	f.startAll()
	req := f.request("a", "m1")
	req.Settings.ClientNames = []string{"tenant"}
	f.create(req)
	f.tls = tenant
	f.put(clientPort, "k", "tenant")
	f.stop(1)
	clusters := filepath.Join(f.dataDir(1), "clusters")
	paths, err := filepath.Glob(filepath.Join(clusters, "a-*.json"))
	f.must(err)
	intact, err := os.ReadFile(paths[0])
	f.must(err)
	corrupt := func() { f.must(os.WriteFile(paths[0], intact[:len(intact)/2], 0o600)) }

	// The catalog has the entry, and replaces the file.
	corrupt()
	f.startAll()
	f.expect(clientPort, "k", "tenant")
	f.tls = admin
	f.expect(clientPort, "k", "root")
	f.stop(1)

	// The root returns to a state in which its catalog lacks the entry.
	f.must(os.RemoveAll(filepath.Join(earlierRoot, "clusters")))
	f.must(os.Rename(clusters, filepath.Join(earlierRoot, "clusters")))
	f.must(os.RemoveAll(f.dataDir(1)))
	f.must(os.Rename(earlierRoot, f.dataDir(1)))
	corrupt()
	f.tls = tenant
	f.start(1)
	f.expectNoWrite(t, clientPort)

	// The file is replaced in two steps.
	f.must(os.Remove(paths[0]))
	f.expectNoWrite(t, clientPort)
	f.must(os.WriteFile(paths[0], intact, 0o600))
	f.expect(clientPort, "k", "tenant")
}

// TestUnreadEntryWaitsForTheRoot reads the entry of a cluster that was deleted in the meantime.
func TestUnreadEntryWaitsForTheRoot(t *testing.T) {
	f := newFleet(t, 3)
	var failing atomic.Bool
	f.tune = func(_ int, cfg *node.Config) { cfg.Server.FS = f.unreadableEntry(&failing) }
	f.startAll()
	port := f.create(f.request("a", "m1"))
	f.put(port, "k", "v", 1)
	f.stop(1)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.stop(2, 3)
	failing.Store(true)
	f.start(1)
	failing.Store(false)
	f.expectNoWrite(t, port)
}
