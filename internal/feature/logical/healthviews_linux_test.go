package logical_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// status does what "kvorum status" does, through the first running machine.
func (f *fleet) status(ctx context.Context) (*memberops.Assessment, error) {
	return f.checker().Check(ctx)
}

func (f *fleet) checker() memberops.Checker {
	return memberops.Checker{
		Open: func(endpoints []string) (*client.Client, error) {
			return client.Open(client.Config{Endpoints: endpoints})
		},
		Endpoints: []string{f.address(f.running()[0], clientPort)},
		Timeout:   5 * time.Second,
		Probe: func(context.Context, string) (none health.Observation, _ []string) {
			return none, nil
		},
	}
}

func (f *fleet) page(ctx context.Context, i int, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+f.address(i, clientPort)+path, nil)
	f.must(err)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// views returns the findings of each view, as text in which the codes are quoted.
func (f *fleet) views(ctx context.Context, withList bool) (map[string]string, error) {
	r, err := f.status(ctx)
	if err != nil {
		return nil, err
	}
	rows, _ := json.Marshal(r.Rows)
	first := f.running()[0]
	console, consoleErr := f.page(ctx, first, "/console/v1/cluster")
	var view monitor.ClusterView
	decodeErr := json.Unmarshal([]byte(console), &view)
	shown, _ := json.Marshal(view.Health)
	metrics, err := f.page(ctx, first, "/metrics?name[]=kvorum_health_finding")
	all := map[string]string{
		"status": string(rows), "console": string(shown),
		"metrics": strings.ReplaceAll(metrics, "{code=", `"code":`),
	}
	if err = errors.Join(consoleErr, decodeErr, err); err != nil || !withList {
		return all, err
	}
	root := f.client(nil, clientPort, first)
	defer root.Close()
	list, err := root.ClusterList(ctx, new(clusterspb.ClusterListRequest))
	for _, c := range list.GetClusters() {
		text, _ := json.Marshal(health.Attached(c))
		all["cluster list"] += string(text)
	}
	return all, err
}

func (f *fleet) awaitViews(want, withList bool, codes []health.Code) {
	f.t.Helper()
	f.eventually(func(ctx context.Context) error {
		all, err := f.views(ctx, withList)
		for view, text := range all {
			for _, code := range codes {
				if strings.Contains(text, fmt.Sprintf(`"code":%q`, code)) != want {
					return fmt.Errorf("want %s in %s: %t, but got %s", code, view, want, text)
				}
			}
		}
		return err
	})
}

// shows waits until all views have the codes, applies a remedy, and waits until none has them.
func (f *fleet) shows(remedy func(), codes ...health.Code) {
	f.t.Helper()
	f.awaitViews(true, false, codes)
	remedy()
	f.awaitViews(false, false, codes)
}

// tenantShows is shows for the findings of a logical cluster, which the list also has.
func (f *fleet) tenantShows(remedy func(), codes ...health.Code) {
	f.t.Helper()
	f.awaitViews(true, true, codes)
	remedy()
	f.awaitViews(false, true, codes)
}

func (f *fleet) obstacles(ctx context.Context, i int) error {
	checker := f.checker()
	checker.Stop = name(i)
	r, err := checker.Check(ctx)
	if err != nil {
		return err
	}
	for _, m := range r.Facts.Root.Members {
		if all := health.CanStop(r.Facts, m); m.Name == name(i) && all != nil {
			return fmt.Errorf("%s cannot stop: %v: %v", m.Name, all, r.Findings)
		}
	}
	return nil
}

// stopShows is like shows, for a finding that only the check before a stop of machine i has.
func (f *fleet) stopShows(remedy func(), i int, code health.Code, text string) {
	f.t.Helper()
	checker := f.checker()
	checker.Stop = name(i)
	f.eventually(func(ctx context.Context) error {
		r, err := checker.Check(ctx)
		if err == nil && !slices.ContainsFunc(r.Findings, func(found health.Finding) bool {
			return found.Code == code && strings.Contains(found.Message, text)
		}) {
			return fmt.Errorf("want %s with %q, but got %v", code, text, r.Findings)
		}
		return err
	})
	if f.obstacles(f.t.Context(), i) == nil {
		f.t.Errorf("%s can stop despite %s", name(i), code)
	}
	remedy()
	f.awaitCanStop(i)
}

func (f *fleet) awaitCanStop(i int) {
	f.t.Helper()
	f.eventually(func(ctx context.Context) error { return f.obstacles(ctx, i) })
}

func (f *fleet) awaitProbe(i int, text string) {
	f.t.Helper()
	f.eventually(func(ctx context.Context) error {
		if body, err := f.page(ctx, i, "/readyz?verbose"); !strings.Contains(body, text) {
			return fmt.Errorf("/readyz lacks %q: %s (%v)", text, body, err)
		}
		return nil
	})
}

// TestNextMachineWaitsForACopy gives a machine a new disk for its tenant, whose snapshot stalls.
func TestNextMachineWaitsForACopy(t *testing.T) {
	f, disk := newFleet(t, 3), newFaultyDisk()
	f.tune = func(i int, cfg *node.Config) {
		if i == 3 {
			cfg.Server.FS = disk
		}
	}
	f.startAll()
	port := f.create(f.request("a"))
	f.put(port, "k", "v")
	f.awaitCanStop(3)
	f.stop(3)
	f.must(os.RemoveAll(f.memberDirs(3, "a")[0]))
	resume := disk.stall(t, f.memberDirs(1, "a")[0][len(f.dataDir(1)):])
	f.start(3)
	f.tenantShows(func() {
		f.await("a", clusterspb.StateDegraded)
		f.awaitProbe(3, "[-]logical_clusters failed: copy_catching_up")
		if f.obstacles(t.Context(), 2) == nil {
			t.Error("m2 can stop while m3 has no copy")
		}
		resume()
		f.awaitProbe(3, "[+]logical_clusters ok\nok")
		f.awaitCanStop(2)
		f.stop(2)
		f.put(port, "k", "after")
	}, health.CatchingUp, health.Changing)
}

func TestLostWitnessOfATenantPreventsAStop(t *testing.T) {
	testrun.RequireFull(t)
	dir := t.TempDir()
	f := startTuned(t, 2, func(_ int, cfg *node.Config) { cfg.Server.Witness = dir })
	port := f.create(f.request("a", "m1", "m2"))
	f.awaitCanStop(1)
	cluster := send(f, port, (*client.Client).MemberList, true).Header.ClusterId
	records, _ := filepath.Glob(fmt.Sprintf("%s/kvorum-witness-%x-*", dir, cluster))
	// Unlike a missing record, an unreadable one is not replaced.
	for _, record := range records {
		f.hide(record)
		f.must(os.Symlink(record, record))
	}
	if f.obstacles(t.Context(), 1) == nil {
		t.Errorf("m1 can stop right after the loss of %v", records)
	}
}

func TestBrokenTenantLeavesMachinesReady(t *testing.T) {
	f := startFleet(t, 3)
	f.create(f.request("a", "m3"))
	f.stop(3)
	f.must(os.RemoveAll(f.memberDirs(3, "a")[0]))
	f.start(3)
	f.tenantShows(func() {
		f.awaitProbe(3, "[+]logical_clusters ok\nok")
		f.awaitCanStop(3)
		f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	}, health.QuorumLost)
}

var (
	healthLoad     = flag.Duration("health-load", 0, "run TestHealthUnderLoad for this long")
	healthClusters = flag.Int("health-clusters", 3, "logical clusters of TestHealthUnderLoad")
)

// TestHealthUnderLoad logs how long status takes while idle, and then requires that no view has a
// finding while clients write as fast as they can.
func TestHealthUnderLoad(t *testing.T) {
	if *healthLoad == 0 {
		t.Skip("only with -health-load")
	}
	f, ports := startFleet(t, 3), []int{clientPort}
	for i := range *healthClusters {
		ports = append(ports, f.create(f.request(fmt.Sprint("c", i))))
	}
	var took []time.Duration
	for range 21 {
		began := time.Now()
		f.awaitCanStop(1)
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	t.Logf("status with %d logical clusters: median %v, max %v", *healthClusters,
		took[10], took[20])

	ctx, cancel := context.WithTimeout(t.Context(), *healthLoad)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for i := range 32 {
		c := f.client(nil, ports[i%len(ports)], 1+i%3)
		writers.Go(func() {
			defer c.Close()
			for ctx.Err() == nil {
				resp, err := c.Put(ctx,
					&pb.PutRequest{Key: []byte{byte(i)}, Value: make([]byte, 256)})
				if err == nil && resp.Header.Revision%50_000 == 0 {
					_, _ = c.Compact(ctx, resp.Header.Revision)
				}
			}
		})
	}
	checks := 0
	for ; wait.For(ctx, time.Second); checks++ {
		all, err := f.views(t.Context(), true)
		f.must(err)
		for view, text := range all {
			if strings.Contains(text, `"code":`) {
				t.Errorf("%s has a finding: %s", view, text)
			}
		}
	}
	t.Logf("%d checks of each view; the root reached revision %d", checks,
		f.put(clientPort, "k", ""))
}
