package kubernetes

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

var soakFor = flag.Duration("soak", 0, "duration of TestSoak")

const (
	// A round has soakLoad of traffic. Its fault begins after faultAfter and lasts faultFor.
	soakRound, soakLoad  = time.Minute, 45 * time.Second
	faultAfter, faultFor = 15 * time.Second, 5 * time.Second
)

// soak is three members with a continuous backup, and two API servers.
type soak struct {
	t       *testing.T
	dir     string
	storage *harness.Cluster
	planes  []*plane
}

// TestSoak repeats rounds of verified load, a fault and a backup, and fails if a resource of the
// first member keeps growing. That member is never restarted, which would hide a leak.
func TestSoak(t *testing.T) {
	if *programs == "" || *soakFor == 0 {
		t.Skip("needs kube-apiserver; run make suite NAME=soak")
	}
	s := startSoak(t)
	chart := filepath.Join(*bin, "soak.svg")
	var samples []soakSample
	for n, began := 0, time.Now(); time.Since(began) < *soakFor && !t.Failed(); n++ {
		next := time.Now().Add(soakRound)
		sample := s.sample(s.round(n))
		samples = append(samples, sample)
		t.Logf("round %d: %s", n+1, sample)
		must(t, os.WriteFile(chart, drawSoak(samples), 0o644))
		wait.For(t.Context(), time.Until(next))
	}
	s.kvorum("archive", "verify", filepath.Join(s.dir, "archive"))
	t.Logf("the chart is in %s", chart)
	if len(samples) < minSoakSamples && !t.Failed() {
		t.Skipf("no verdict on growth: that needs at least %d rounds", minSoakSamples)
	}
	for _, name := range growing(samples) {
		t.Errorf("%s keeps growing", name)
	}
}

func startSoak(t *testing.T) *soak {
	s := &soak{t: t, dir: t.TempDir()}
	system := kvorumStorage()
	// With the default limits, the Raft log would grow for over an hour before it is truncated.
	system.Flags = append(system.Flags, "--archive="+filepath.Join(s.dir, "archive"),
		"--snapshot-count=9000", "--snapshot-catchup-entries=4000")
	s.storage = startStorage(t, system, 3)
	free, err := procs.FreePorts(2)
	must(t, err)
	for i, address := range free {
		p := &plane{t: t, dir: t.TempDir()}
		p.config = p.file("kubeconfig")
		_, port, _ := net.SplitHostPort(address)
		p.startAPI(s.storage.Addresses(), port, "--bind-address=127.0.0.1",
			"--etcd-compaction-interval=2m", "--watch-cache-sizes=secrets#0",
			"--endpoint-reconciler-type=none")
		until(t, fmt.Sprint("API server ", i, " has a namespace"), func(ctx context.Context) bool {
			_, err := p.client.CoreV1().Namespaces().Get(ctx, "default", meta.GetOptions{})
			return err == nil
		})
		s.planes = append(s.planes, p)
	}
	return s
}

// round runs one round, deletes its objects, and returns hammer's median latency. A high
// percentile would measure the fault.
func (s *soak) round(n int) time.Duration {
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i, p := range s.planes {
		running.Go(func() { (&workload{plane: p}).run(ctx, fmt.Sprint("writer-", i)) })
	}
	running.Go(func() {
		wait.For(ctx, faultAfter)
		if err := s.injectFault(n); err != nil {
			s.t.Errorf("round %d: %v", n+1, err)
		}
	})
	var report struct {
		Runs []struct {
			All struct {
				Latency struct {
					P50 time.Duration `json:"p50_ns"`
				}
			}
		}
	}
	must(s.t, json.Unmarshal(s.kvorum("hammer", "--verify", "--clients=20", "--rate=200",
		"--warm-up=0", "--duration="+soakLoad.String(), "--output=json",
		"--endpoints="+strings.Join(s.storage.Addresses(), ",")), &report))
	stop()
	running.Wait()
	backup := filepath.Join(s.dir, "backup.db")
	s.kvorum("snapshot", "save", backup, "--endpoints="+s.storage.Members[0].Client)
	must(s.t, os.Remove(backup))
	api, all := s.planes[0].client.CoreV1(), meta.ListOptions{}
	must(s.t, api.Secrets("default").DeleteCollection(s.t.Context(), meta.DeleteOptions{}, all))
	must(s.t, api.ConfigMaps("default").DeleteCollection(s.t.Context(), meta.DeleteOptions{}, all))
	return report.Runs[0].All.Latency.P50
}

// injectFault pauses each member in turn, and kills or stops the second and the third.
func (s *soak) injectFault(n int) error {
	m := s.storage.Members[n%3]
	begin, end := m.Pause, m.Resume
	if kind := n / 3 % 3; n%3 != 0 && kind != 2 {
		begin, end = m.Kill, func() error { return m.Start() }
		if kind == 1 {
			begin = func() error { return m.Stop(stepTimeout) }
		}
	}
	if err := begin(); err != nil {
		return err
	}
	wait.For(s.t.Context(), faultFor)
	return end()
}

// kvorum runs a command that must succeed, and returns its standard output.
func (s *soak) kvorum(args ...string) []byte {
	var stderr strings.Builder
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(*bin, "kvorum"), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("kvorum %s: %v\n%s\n%s", strings.Join(args, " "), err, &stderr, out)
	}
	return out
}

// sample reads the resources of the first member.
func (s *soak) sample(latency time.Duration) soakSample {
	m := s.storage.Members[0]
	metrics, err := fetchMetrics(s.t.Context(), m.Client)
	must(s.t, err)
	var disk int64
	must(s.t, filepath.WalkDir(m.Dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil {
			if info, err := entry.Info(); err == nil { // The member deletes files meanwhile.
				disk += info.Size()
			}
		}
		return err
	}))
	value := func(name string) (v float64) {
		_, rest, _ := strings.Cut(metrics, "\n"+name+" ")
		_, err := fmt.Sscan(rest, &v)
		must(s.t, err)
		return v
	}
	return soakSample{
		value("process_resident_memory_bytes") / (1 << 20), value("go_goroutines"),
		value("process_open_fds"), float64(disk) / (1 << 20), latency.Seconds() * 1000,
	}
}

func fetchMetrics(ctx context.Context, address string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}
