package logical_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

func TestFailedRotationPreventsAStop(t *testing.T) {
	f := newFleet(t, 3)
	ca := certtest.NewAuthority(t, f.dir, "ca")
	pairs := make(map[int]certtest.Pair)
	for i := 1; i <= 3; i++ {
		pairs[i] = ca.Issue(name(i), name(i), f.subnet+"1", f.subnet+"2", f.subnet+"3")
	}
	f.tune = func(i int, cfg *node.Config) {
		secure := *cfg.Clients[0]
		secure.Scheme, secure.Host = "https", f.address(i, 0)
		cfg.Metrics = append(cfg.Metrics, &secure)
		cfg.ClientTLS.Options = tlsconfig.Options{CertFile: pairs[i].Cert, KeyFile: pairs[i].Key}
	}
	f.startAll()
	f.awaitCanStop(3)
	putBack := f.hide(pairs[3].Key)
	f.shows(func() {
		f.awaitCanStop(2)
		if f.obstacles(t.Context(), 3) == nil {
			t.Error("m3 can stop without its private key")
		}
		putBack()
	}, health.TLSInvalid)
	f.awaitCanStop(3)
}

func TestCredentialsReachOnlyTheirCluster(t *testing.T) {
	f := newFleet(t, 2)
	ca := certtest.NewAuthority(t, f.dir, "ca")
	machine := ca.Issue("machine", "machine", f.subnet+"1", f.subnet+"2", "*.kv.test")
	options := tlsconfig.Options{
		CertFile: machine.Cert, KeyFile: machine.Key, TrustedCAFile: ca.File, ClientCertAuth: true,
	}
	as := func(name, serverName string) *tls.Config {
		pair := ca.Issue(name+serverName, name)
		make, err := tlsconfig.Options{
			CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File,
		}.Client()
		f.must(err)
		config := make()
		config.ServerName = serverName
		return config
	}
	admin := as("admin", "")
	f.tls, f.tune = admin, func(_ int, cfg *node.Config) {
		cfg.Clients[0].Scheme, cfg.Peers[0].Scheme = "https", "https"
		for _, urls := range cfg.Server.InitialCluster {
			urls[0] = "https" + urls[0][len("http"):]
		}
		cfg.ClientTLS.Options, cfg.PeerTLS.Options = options, options
		cfg.Server.Tuning.ClientCertAuth = true
	}
	f.startAll()
	// Both clusters are only on m1, so m2 forwards.
	byName, byCert := f.request("named", "m1"), f.request("bound", "m1")
	byName.Settings.ServerNames = []string{"Named.kv.test"}
	byCert.Settings.ClientNames = []string{"admin"}
	f.rejects(clientPort, codes.FailedPrecondition, "your own certificate",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterCreate(ctx, byCert, nil, nil)
			return err
		})
	byCert.Settings.ClientNames = []string{"tenant"}
	f.put(clientPort, "k", "root")
	early := f.client(as("tenant", ""), clientPort, 2) // connects before m2 has the entry
	defer early.Close()
	earlyReads := func(want string) {
		f.eventually(func(ctx context.Context) error {
			resp, err := early.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			if err == nil && string(resp.Kvs[0].Value) != want {
				err = fmt.Errorf("the tenant reads %v, want %q", resp.Kvs, want)
			}
			return err
		})
	}
	earlyReads("root")
	named, bound := f.create(byName), f.create(byCert)
	f.put(named, "k", "named")
	f.tls = as("tenant", "")
	f.put(bound, "k", "bound")
	earlyReads("bound")

	rejected := func(secure *tls.Config, port, machine int) {
		t.Helper()
		c := f.client(secure, port, machine)
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if resp, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err == nil {
			t.Errorf("port %d of %s admitted the client: %v", port, name(machine), resp)
		}
	}
	for i := 1; i <= 2; i++ {
		f.tls = as("tenant", "")
		f.expect(clientPort, "k", "bound", i)
		f.tls = as("admin", "named.kv.test")
		f.expect(clientPort, "k", "named", i)
		f.tls = as("admin", "other.kv.test")
		f.expect(clientPort, "k", "root", i)
		rejected(as("tenant", ""), named, i)
		rejected(as("tenant", "named.kv.test"), clientPort, i)
		rejected(admin, bound, i)
	}

	f.tls = admin
	f.rejects(clientPort, codes.FailedPrecondition, "specify --client-name",
		func(ctx context.Context, root *client.Client) error {
			req := f.request("copy", "m1")
			req.Restore = &clusterspb.ClusterRestorePoint{Cluster: "bound"}
			_, err := root.ClusterCreate(ctx, req, nil, nil)
			return err
		})

	// A forwarded client is identified by its certificate.
	conn, err := grpc.NewClient(f.address(1, named),
		grpc.WithTransportCredentials(credentials.NewTLS(admin)))
	f.must(err)
	defer conn.Close()
	f.eventually(func(ctx context.Context) error {
		c := pb.NewAuthClient(conn)
		for _, user := range []string{"root", "admin"} { // these fail when they are repeated
			_, _ = c.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: "secret"})
			_, _ = c.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: "root"})
		}
		if resp, err := c.UserGet(ctx, &pb.AuthUserGetRequest{Name: "admin"}); err != nil ||
			len(resp.Roles) == 0 {
			return errors.Join(errors.New("admin has no role"), err)
		}
		_, err := c.AuthEnable(ctx, &pb.AuthEnableRequest{})
		return err
	})
	f.expect(named, "k", "named", 2)
	f.tls = as("stranger", "")
	f.with(named, func(ctx context.Context, c *client.Client) error {
		_, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		if code(err) != codes.PermissionDenied {
			return fmt.Errorf("want permission denied, got %v", err)
		}
		return nil
	}, 2)

	// The certificate of a deleted cluster reaches the root only once it is released.
	f.tls = admin
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "bound", KeepSeconds: 1})
	f.awaitDirs(1, "bound", 0)
	rejected(as("tenant", ""), clientPort, 1)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "bound", ReleaseNames: true})
	f.tls = as("tenant", "")
	f.expect(clientPort, "k", "root", 1)
}
