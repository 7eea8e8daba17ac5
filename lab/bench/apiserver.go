package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/kube"
)

// Parameters of the benchmarks through a Kubernetes API server.
const (
	// apiServerVariable names the environment variable with the path of kube-apiserver.
	apiServerVariable = "KUBE_APISERVER_BIN"
	namespacePath     = kube.DefaultNamespace

	apiPods = 50_000
	// apiKills is the number of failovers in a run. A write is abandoned after apiWriteTimeout, so
	// that the pause is not that of one request that the dead leader has lost.
	apiKills, apiWriteTimeout = 3, 200 * time.Millisecond
	// apiReconnect covers the backoff with which an API server reconnects to a restarted member.
	apiReconnect = 2 * time.Second

	apiLocalTitle  = "Kubernetes API server on one member"
	apiAllTitle    = "Kubernetes API server on all members"
	apiPauseMetric = "pause when the leader's process is killed, ms"
)

// apiServer adds the benchmark's workloads to an API server.
type apiServer struct{ *kube.APIServer }

// startAPIServer starts an API server on a testbed with TLS. The caller must close it.
func (b *testbed) startAPIServer(ctx context.Context, endpoints []string) (*apiServer, error) {
	program := os.Getenv(apiServerVariable)
	if program == "" {
		return nil, fmt.Errorf("set %s to the path of kube-apiserver, or run "+
			"\"make suite NAME=bench-kube\"", apiServerVariable)
	}
	addresses, err := procs.FreePorts(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(addresses[0])
	dir := filepath.Join(b.dir, "api-"+port)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	a, err := kube.Start(ctx, harness.Panicking{}, kube.Config{
		Program: program, Dir: dir, Port: port, Advertise: "192.0.2.1",
		Storage: []string{"https://" + strings.Join(endpoints, ",https://")},
		Flags: []string{
			"--etcd-cafile=" + b.CA.File, "--etcd-certfile=" + b.Certificate.Cert,
			"--etcd-keyfile=" + b.Certificate.Key, "--bind-address=" + host,
			"--disable-admission-plugins=ServiceAccount",
		},
	})
	if err != nil {
		return nil, err
	}
	return &apiServer{a}, nil
}

func apiStartupMetric(pods int) string { return fmt.Sprintf("startup with %d pods, s", pods) }

// measureAPIServer records what the users of Kubernetes wait for.
func measureAPIServer(ctx context.Context, s *session) error {
	for _, title := range []string{apiLocalTitle, apiAllTitle} {
		if err := s.measureAPIRequests(ctx, title); err != nil {
			return err
		}
	}
	beds, err := s.startForKubernetes(ctx)
	if err != nil {
		return err
	}
	defer beds.stop()
	if err := s.compareAPIFailover(ctx, beds); err != nil {
		return err
	}
	return s.compareAPIStartup(ctx, beds)
}

// compareAPIStartup fills each cluster with copies of the pod that compareAPIFailover has left.
func (s *session) compareAPIStartup(ctx context.Context, beds testbeds) error {
	pods := s.scaled(apiPods)
	for name, b := range beds {
		s.progress.step("%s: writing %d pods", name, pods)
		if err := b.copyFirstPod(ctx, pods); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return s.compare(ctx, []line{
		{Condition: apiAllTitle, Metric: apiStartupMetric(pods), Format: "%.1f", AtMost: 1},
	}, func(sub subject) ([]float64, error) {
		took, err := beds[sub.name].measureAPIStartup(ctx, pods)
		return []float64{took.Seconds()}, err
	})
}

// compareAPIFailover runs two API servers on each cluster. It leaves the pod apiPodName(0) behind.
func (s *session) compareAPIFailover(ctx context.Context, beds testbeds) error {
	servers, pod := map[string][]*apiServer{}, `,"spec":`+podSpec("1")
	for name, b := range beds {
		for range 2 {
			a, err := b.startAPIServer(ctx, b.Addresses())
			if err != nil {
				return err
			}
			defer a.Close()
			servers[name] = append(servers[name], a)
		}
		if err := servers[name][0].Create(ctx, "pods", apiPodName(0), pod); err != nil {
			return err
		}
	}
	return s.compare(ctx, []line{
		{Condition: apiAllTitle, Metric: apiPauseMetric, Format: "%.0f", AtMost: 1},
	}, func(sub subject) ([]float64, error) {
		pair := servers[sub.name]
		paused, lists, err := beds[sub.name].measureAPIFailover(ctx, pair[0], pair[1])
		s.progress.step("%s: %d lists contained another API server's latest write", sub.name, lists)
		return []float64{millis(paused)}, err
	})
}

// measureAPIFailover returns the median time from a leader's death to the next write. Meanwhile,
// each list through the reader must contain the latest write of the writer; lists counts them.
func (b *testbed) measureAPIFailover(
	ctx context.Context, writer, reader *apiServer,
) (paused time.Duration, lists int, err error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	var checker sync.WaitGroup
	var checkErr error
	checker.Go(func() { lists, checkErr = checkReadAfterWrite(ctx, writer, reader) })
	pauses := make([]time.Duration, apiKills)
	for i := 0; i < len(pauses) && err == nil; i++ {
		pauses[i], err = b.killLeaderUnder(ctx, writer)
	}
	cancel()
	checker.Wait()
	return percentile(pauses, 50), lists, errors.Join(err, checkErr)
}

// killLeaderUnder returns the time until the API server can write again, and restarts the member.
func (b *testbed) killLeaderUnder(ctx context.Context, a *apiServer) (time.Duration, error) {
	wait.For(ctx, apiReconnect)
	leader, err := b.findLeader(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := b.Members[leader].Kill(); err != nil {
		return 0, err
	}
	a.createAny(ctx, "secrets")
	paused := time.Since(began)
	return paused, errors.Join(b.Members[leader].Start(), b.Ready(ctx), ctx.Err())
}

// createAny retries with new names until it has created an object or ctx is done.
func (a *apiServer) createAny(ctx context.Context, resource string) (name string) {
	for ctx.Err() == nil {
		name = strconv.FormatUint(rand.Uint64(), 36)
		try, cancel := context.WithTimeout(ctx, apiWriteTimeout)
		err := a.Create(try, resource, name, "")
		if cancel(); err == nil {
			break
		}
	}
	return name
}

// checkReadAfterWrite runs until ctx is done, or a list lacks an acknowledged write.
func checkReadAfterWrite(ctx context.Context, writer, reader *apiServer) (lists int, err error) {
	for ; ctx.Err() == nil; wait.For(ctx, time.Second/apiWriteRate) {
		name := writer.createAny(ctx, "configmaps")
		for ; ctx.Err() == nil; wait.For(ctx, kube.PollInterval) {
			err := reader.Expect(ctx, namespacePath+"configmaps", strconv.Quote(name))
			if errors.Is(err, kube.ErrMissing) {
				return lists, err
			} else if err == nil {
				lists++
				break
			}
		}
	}
	if lists == 0 {
		return 0, errors.New("no list succeeded during the failovers")
	}
	return lists, nil
}

func apiPodName(n int) string { return fmt.Sprintf("pod-%07d", n) }

// podSpec returns the spec of a pod of about 4 KiB, which depends only on the version of its image.
func podSpec(version string) string {
	random := rand.New(rand.NewPCG(1, 0))
	var arguments strings.Builder
	for n := 0; arguments.Len() < 3300; n++ {
		fmt.Fprintf(&arguments, "--checkout-service-setting-%d=%x ", n, random.Uint32())
	}
	return fmt.Sprintf(`{"containers":[{"name":"app","image":"app:%s","args":[%q]}]}`, version,
		arguments.String())
}

// copyFirstPod stores copies of the first pod, until there are that many pods.
func (b *testbed) copyFirstPod(ctx context.Context, pods int) error {
	const prefix = podPrefix + "default/"
	clients, err := b.connect(ctx)
	if err != nil {
		return err
	}
	defer clients.close()
	first, err := clients[0].Get(ctx, prefix+apiPodName(0))
	if err != nil || len(first.Kvs) == 0 {
		return errors.Join(errors.New("failed to read the first pod"), err)
	}
	var next atomic.Int64
	load := hammer.Load{Clients: fillClients, Requests: int64(pods - 1)}
	_, err = runWorkers(ctx, load, func(n int) hammer.ClientFunc {
		return func(ctx context.Context) (string, error) {
			name := apiPodName(int(next.Add(1))) // of the same length, so the encoding stays valid
			_, err := clients.of(n).Put(ctx, prefix+name,
				strings.ReplaceAll(string(first.Kvs[0].Value), apiPodName(0), name))
			return opPut, err
		}
	})
	return errors.Join(err, b.awaitIdle(ctx))
}

// measureAPIStartup returns the time until a new API server is ready and has cached all pods.
func (b *testbed) measureAPIStartup(ctx context.Context, pods int) (time.Duration, error) {
	if err := b.awaitIdle(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	a, err := b.startAPIServer(ctx, b.Addresses())
	if err != nil {
		return 0, err
	}
	defer a.Close()
	// Until its cache is filled, the API server rejects a list with a label selector.
	err = a.Await(ctx, namespacePath+"pods?resourceVersion=0&labelSelector=absent", "PodList")
	took := time.Since(began)
	last := apiPodName(pods - 1)
	return took, errors.Join(err,
		a.Expect(ctx, namespacePath+"pods/"+last+"?resourceVersion=0", last))
}
