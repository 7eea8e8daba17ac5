package tenants

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/kube"
	"github.com/kvorum/kvorum/lab/load"
)

var (
	fleetSize = flag.Int("tenants", 0, "number of logical clusters in TestFleet (0: skip it)")
	apiServer = flag.String("kube-apiserver", "", "program that runs on two of those clusters")
	release   = flag.String("release", "0.8.0", "release from which TestFleet upgrades")
)

// fleet is a root of three voters and two learners, whose tenants are all under load.
type fleet struct {
	root
	tenants []tenant
}

// tenant is the load on a logical cluster. stored returns the names of the objects that it has.
type tenant struct {
	load   *load.Writes
	stored func(context.Context) ([]string, error)
}

// TestFleet takes five machines through a rolling upgrade, new disks and the loss of one of them.
// The operator runs no command for a single tenant.
func TestFleet(t *testing.T) {
	if *fleetSize == 0 {
		t.Skip("takes minutes; run make suite NAME=test-tenants")
	}
	f := &fleet{root: newRoot(t, harness.Config{
		Size: 3, Program: []string{harness.Release(t, *release), "serve"},
		Flags: []string{"--autopilot"},
		Poll:  harness.Poll{Timeout: 5 * time.Minute, Attempt: time.Minute, Interval: time.Second},
	})}
	f.phase("installation", f.install)
	f.phase("rolling upgrade", func() {
		f.restartEach(func(m *harness.Member) { m.Program[0] = harness.Program(t, "kvorum") })
		f.AwaitMetric("kvorum_feature_level", level.Max)
	})
	f.phase("new disks", func() { f.restartEach(func(m *harness.Member) { f.Wipe(m) }) })
	lost := f.Members[0]
	f.phase("loss of a machine", func() {
		f.Wipe(lost)
		f.Members = f.Others(lost)
		f.await("member remove " + lost.Name)
	})
	f.checkWrites()
	var clusters []clusterops.Cluster
	harness.Must(t, json.Unmarshal([]byte(f.await("cluster list -o json")), &clusters))
	complete := slices.DeleteFunc(clusters, func(c clusterops.Cluster) bool {
		return c.State != clusterspb.StateHealthy || len(c.Members) != 3 ||
			slices.Contains(c.Machines, lost.Name)
	})
	if len(complete) != *fleetSize {
		t.Errorf("%d of %d tenants have all their copies", len(complete), *fleetSize)
	}
}

// await repeats a command until it succeeds.
func (f *fleet) await(line string) (out string) {
	f.T.Helper()
	f.Until(line, func(context.Context) (err error) {
		out, err = f.kvorum(line)
		return err
	})
	return out
}

// phase runs a procedure, after which the fleet must be healthy and every tenant must write.
func (f *fleet) phase(name string, procedure func()) {
	began := time.Now()
	procedure()
	f.await("status")
	var counts []int
	for _, tenant := range f.tenants {
		counts = append(counts, len(tenant.load.Acked()))
	}
	acked, failed := 0, 0
	for i, tenant := range f.tenants {
		harness.Must(f.T, tenant.load.Reach(f.Ctx, f.Poll.Timeout, counts[i]+1))
		acked, failed = acked+len(tenant.load.Acked()), failed+tenant.load.Failed()
	}
	f.T.Logf("%s: %v; so far, %d writes were acknowledged and %d failed", name,
		time.Since(began).Round(time.Second), acked, failed)
}

func (f *fleet) restartEach(change func(*harness.Member)) {
	for _, m := range f.Members {
		f.await("status --can-stop " + m.Name)
		f.Stop(m)
		change(m)
		f.StartReady(m)
	}
}

func (f *fleet) install() {
	f.start()
	join := "--join=" + f.Members[1].PeerURL()
	for range 2 {
		m := f.NewMember()
		m.Flags, f.Members = append(m.Flags, join, "--learner"), append(f.Members, m)
		f.StartReady(m)
	}
	var all [][]string
	for i := range *fleetSize {
		first := f.create(fmt.Sprint("t", i))
		var urls []string
		for host := range f.Members {
			urls = append(urls, strings.Replace(first, ".1:", fmt.Sprint(".", host+1, ":"), 1))
		}
		all = append(all, urls)
	}
	for i, urls := range all {
		if i < 2 && *apiServer != "" {
			f.addControlPlane(urls)
		} else {
			f.addClient(urls)
		}
	}
}

func (f *fleet) add(write load.WriteFunc, stored func(context.Context) ([]string, error)) {
	f.tenants = append(f.tenants, tenant{load.Start(f.Ctx, f.T, load.Config{
		Writers: 1, Interval: time.Second, Timeout: 15 * time.Second, Write: write,
	}), stored})
}

func (f *fleet) addClient(urls []string) {
	c := f.Connect(urls...)
	f.add(load.Puts("k", c), func(ctx context.Context) (keys []string, err error) {
		resp, err := c.Get(ctx, "k", clientv3.WithPrefix())
		if err != nil {
			return nil, err
		}
		for _, kv := range resp.Kvs {
			keys = append(keys, string(kv.Key))
		}
		return keys, nil
	})
}

// addControlPlane starts an API server, and creates ConfigMaps in it. They bypass its cache.
func (f *fleet) addControlPlane(urls []string) {
	api, err := kube.Start(f.Ctx, f.T, kube.Config{
		Program: *apiServer, Dir: f.T.TempDir(), Port: harness.Port(f.T), Storage: urls,
		Advertise: "127.0.0.1", Flags: []string{
			"--bind-address=127.0.0.1", "--endpoint-reconciler-type=none",
			"--watch-cache-sizes=configmaps#0",
		},
	})
	harness.Must(f.T, err)
	f.T.Cleanup(api.Close)
	call := func(ctx context.Context, method, body string, result any) error {
		text, err := kube.ReadAll(api.Send(ctx, method, kube.DefaultNamespace+"configmaps", body))
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(text), result)
	}
	type object struct {
		Metadata struct {
			Name            string
			ResourceVersion int64 `json:",string"`
		}
	}
	create := func(ctx context.Context, writer, n int) (load.Write, error) {
		var o object
		body := fmt.Sprintf(`{"metadata": {"generateName": "c%d-%d-"}}`, writer, n)
		err := call(ctx, http.MethodPost, body, &o)
		return load.Write{Key: o.Metadata.Name, Revision: o.Metadata.ResourceVersion}, err
	}
	f.add(create, func(ctx context.Context) (names []string, err error) {
		var list struct{ Items []object }
		err = call(ctx, http.MethodGet, "", &list)
		for _, o := range list.Items {
			names = append(names, o.Metadata.Name)
		}
		return names, err
	})
}

func (f *fleet) checkWrites() {
	for i, tenant := range f.tenants {
		tenant.load.Stop()
		var stored []string
		f.Until("a tenant is read", func(ctx context.Context) (err error) {
			stored, err = tenant.stored(ctx)
			return err
		})
		for _, w := range tenant.load.Acked() {
			if !slices.Contains(stored, w.Key) {
				f.T.Errorf("t%d has lost %s, at revision %d", i, w.Key, w.Revision)
			}
		}
		if err := tenant.load.Err(); err != nil {
			f.T.Logf("t%d: %.400v", i, err)
		}
	}
}
