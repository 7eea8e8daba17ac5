package logical_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Each test has its own loopback addresses, so fixed ports cannot collide.
const clientPort, peerPort, firstPort = 9379, 9380, 9401

// patience limits every wait. It allows for a machine that is overloaded.
const patience = 2 * time.Minute

// fleet is a root cluster whose machines, m1 to mN, run in this process.
type fleet struct {
	t      *testing.T
	dir    string
	subnet string
	voters int
	// tune, if not nil, changes the configuration of a machine. tls is that of the root's client.
	tune  func(i int, cfg *node.Config)
	tls   *tls.Config
	nodes map[int]*node.Node
	log   lockedBuffer
	ports int // assigned so far
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) tail() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.buf.Bytes()[max(b.buf.Len()-30_000, 0):])
}

// newFleet returns a fleet whose machines have not been started. Those beyond voters are learners.
func newFleet(t *testing.T, voters int) *fleet {
	testrun.RequireE2E(t)
	t.Parallel()
	f := &fleet{
		t: t, dir: t.TempDir(), voters: voters, nodes: make(map[int]*node.Node),
		subnet: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(256)),
	}
	t.Cleanup(func() {
		f.stopAll()
		if t.Failed() {
			t.Log(f.log.tail())
		}
	})
	return f
}

func startFleet(t *testing.T, machines int) *fleet {
	f := newFleet(t, machines)
	f.startAll()
	return f
}

func name(i int) string { return fmt.Sprint("m", i) }

func (f *fleet) address(i, port int) string { return fmt.Sprint(f.subnet, i, ":", port) }

func (f *fleet) dataDir(i int) string { return filepath.Join(f.dir, name(i)) }

func (f *fleet) config(i int) node.Config {
	peer := func(i int) *url.URL { return &url.URL{Scheme: "http", Host: f.address(i, peerPort)} }
	cfg := node.Config{
		Server: member.Config{
			Name: name(i), DataDir: f.dataDir(i), InitialCluster: map[string][]string{},
			Logger: slog.New(slog.NewTextHandler(&f.log, nil)).With("machine", name(i)),
			Tuning: member.Tuning{Authentication: access.Authentication{BcryptCost: 4}},
		},
		Clients: []*url.URL{{Scheme: "http", Host: f.address(i, clientPort)}},
		Peers:   []*url.URL{peer(i)},
	}
	cfg.Server.Limits.SegmentBytes = 1 << 20
	for j := 1; j <= f.voters && i <= f.voters; j++ {
		cfg.Server.InitialCluster[name(j)] = []string{peer(j).String()}
	}
	if i > f.voters {
		cfg.Server.InitialCluster[name(i)] = []string{peer(i).String()}
		cfg.Entry.Join = node.Join{At: []string{peer(1).String()}, Learner: true}
	}
	cfg.Server.MaxLearners = 1 // the default of the flag
	if f.tune != nil {
		f.tune(i, &cfg)
	}
	cfg.Server.AdvertiseClientURLs = []string{cfg.Clients[0].String()}
	return cfg
}

// start opens machines, without waiting for a quorum of the root.
func (f *fleet) start(machines ...int) {
	f.t.Helper()
	nodes, errs := make([]*node.Node, len(machines)), make([]error, len(machines))
	var opening sync.WaitGroup
	for at, i := range machines {
		opening.Go(func() { nodes[at], errs[at] = node.Open(f.t.Context(), f.config(i)) })
	}
	opening.Wait()
	for at, n := range nodes {
		if n != nil {
			f.nodes[machines[at]] = n
		}
	}
	f.must(errors.Join(errs...))
}

// startAll starts the root's voters, and waits until they are ready.
func (f *fleet) startAll() {
	f.t.Helper()
	var all []int
	for i := range f.voters {
		all = append(all, i+1)
	}
	f.start(all...)
	f.awaitReady(all...)
}

func (f *fleet) awaitReady(machines ...int) {
	f.t.Helper()
	for _, i := range machines {
		select {
		case <-f.nodes[i].Ready():
		case <-time.After(patience):
			f.t.Fatalf("%s is not ready", name(i))
		}
	}
}

func (f *fleet) stop(machines ...int) {
	var closing sync.WaitGroup
	for _, i := range machines {
		n := f.nodes[i]
		delete(f.nodes, i)
		closing.Go(func() {
			if err := n.Close(); err != nil {
				f.t.Errorf("close %s: %v", name(i), err)
			}
		})
	}
	closing.Wait()
}

func (f *fleet) running() (machines []int) {
	for i := range f.nodes {
		machines = append(machines, i)
	}
	slices.Sort(machines)
	return machines
}

func (f *fleet) stopAll() { f.stop(f.running()...) }

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// eventually repeats try until it succeeds.
func (f *fleet) eventually(try func(context.Context) error) {
	f.t.Helper()
	backoff := wait.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for giveUp := time.Now().Add(patience); ; backoff.Wait(f.t.Context()) {
		ctx, cancel := context.WithTimeout(f.t.Context(), patience/4)
		err := try(ctx)
		if cancel(); err == nil {
			return
		}
		if time.Now().After(giveUp) {
			f.t.Fatal(err)
		}
	}
}

// with repeats try until it succeeds, each time with a new client for a port of the given machines,
// or of all that are running.
func (f *fleet) with(port int, try func(context.Context, *client.Client) error, machines ...int) {
	f.t.Helper()
	if len(machines) == 0 {
		machines = f.running()
	}
	f.eventually(func(ctx context.Context) error {
		c := f.client(f.tls, port, machines...)
		defer c.Close()
		return try(ctx, c)
	})
}

func (f *fleet) client(secure *tls.Config, port int, machines ...int) *client.Client {
	cfg := client.Config{TLS: secure}
	for _, i := range machines {
		cfg.Endpoints = append(cfg.Endpoints, f.address(i, port))
	}
	c, err := client.Open(cfg)
	f.must(err)
	return c
}

func code(err error) codes.Code { return status.Code(errhint.Status(err)) }

// request returns the request for a cluster with an unused port.
func (f *fleet) request(cluster string, machines ...string) *clusterspb.ClusterCreateRequest {
	f.ports++
	return &clusterspb.ClusterCreateRequest{
		Settings: &clusterspb.ClusterSettings{Name: cluster, Port: uint32(firstPort + f.ports)},
		Machines: machines,
	}
}

// create returns the port of a new cluster.
func (f *fleet) create(req *clusterspb.ClusterCreateRequest, snapshot ...byte) int {
	f.t.Helper()
	req.SnapshotBytes = int64(len(snapshot))
	retried := false
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterCreate(ctx, req, bytes.NewReader(snapshot), nil)
		if retried && code(err) == codes.AlreadyExists {
			return nil
		}
		retried = true
		return err
	})
	return int(f.await(req.Settings.Name, clusterspb.StateHealthy).Settings.Port)
}

// await waits until all running machines report a cluster in a state.
func (f *fleet) await(cluster, state string) (c *clusterspb.LogicalCluster) {
	f.t.Helper()
	for _, i := range f.running() {
		f.with(clientPort, func(ctx context.Context, root *client.Client) error {
			resp, err := root.ClusterList(ctx, &clusterspb.ClusterListRequest{Name: cluster})
			if err != nil {
				return err
			}
			if c = resp.Clusters[0]; c.State != state {
				return fmt.Errorf("expected the state %s: %v", state, c)
			}
			return nil
		}, i)
	}
	return c
}

func (f *fleet) move(cluster string, machines ...string) {
	f.t.Helper()
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterMove(ctx,
			&clusterspb.ClusterMoveRequest{Name: cluster, Machines: machines})
		return err
	})
}

func (f *fleet) delete(req *clusterspb.ClusterDeleteRequest) {
	f.t.Helper()
	retried := false
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterDelete(ctx, req)
		if retried && code(err) == codes.NotFound { // already purged
			return nil
		}
		retried = true
		return err
	})
}

func (f *fleet) undelete(cluster string) {
	f.t.Helper()
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterUndelete(ctx, &clusterspb.ClusterUndeleteRequest{Name: cluster})
		if code(err) == codes.FailedPrecondition { // await shows whether an earlier try succeeded
			return nil
		}
		return err
	})
	f.await(cluster, clusterspb.StateHealthy)
}

// put returns the revision of the write.
func (f *fleet) put(port int, key, value string, machines ...int) (revision int64) {
	f.t.Helper()
	f.with(port, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
		revision = resp.GetHeader().GetRevision()
		return err
	}, machines...)
	return revision
}

// expect checks a key with a linearizable read. want is "" for a key that must not exist.
func (f *fleet) expect(port int, key, want string, machines ...int) {
	f.t.Helper()
	got := ""
	f.with(port, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
		for _, kv := range resp.GetKvs() {
			got = string(kv.Value)
		}
		return err
	}, machines...)
	if got != want {
		f.t.Fatalf("port %d: %s is %q, want %q", port, key, got, want)
	}
}

// memberDirs returns a cluster's data directories on a machine.
func (f *fleet) memberDirs(i int, cluster string) []string {
	dirs, err := filepath.Glob(filepath.Join(f.dataDir(i), "clusters", cluster+"-*", "[0-9]*"))
	f.must(err)
	return dirs
}

// awaitDirs waits until a machine has the given number of a cluster's data directories.
func (f *fleet) awaitDirs(i int, cluster string, want int) {
	f.t.Helper()
	f.eventually(func(context.Context) error {
		if dirs := f.memberDirs(i, cluster); len(dirs) != want {
			return fmt.Errorf("%s has the directories %v, want %d", name(i), dirs, want)
		}
		return nil
	})
}

// replaceRoot replaces the root's files on all machines, which must be stopped, with those that
// saveRoot has saved under a label. With "", the root is installed again.
func (f *fleet) replaceRoot(label string) {
	for i := 1; i <= f.voters; i++ {
		for _, part := range []string{"IDENTITY", "log", "state"} {
			f.must(os.RemoveAll(filepath.Join(f.dataDir(i), part)))
		}
		if label != "" {
			f.copyRoot(f.dataDir(i)+label, f.dataDir(i))
		}
	}
}

func (f *fleet) saveRoot(label string) {
	for i := 1; i <= f.voters; i++ {
		f.copyRoot(f.dataDir(i), f.dataDir(i)+label)
	}
}

func (f *fleet) copyRoot(from, to string) {
	for _, part := range []string{"log", "state"} {
		f.must(os.CopyFS(filepath.Join(to, part), os.DirFS(filepath.Join(from, part))))
	}
	identity, err := os.ReadFile(filepath.Join(from, "IDENTITY"))
	f.must(err)
	f.must(os.WriteFile(filepath.Join(to, "IDENTITY"), identity, 0o600))
}
