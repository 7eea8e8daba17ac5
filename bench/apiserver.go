package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

// Parameters of the benchmarks through a Kubernetes API server.
const (
	// Secrets are created at apiWriteRate, and ConfigMaps are read and listed at apiReadRate each.
	apiWriteRate, apiReadRate = 50, 20
	apiConfigMaps             = 10
	apiPods                   = 50_000
	// apiKills is the number of failovers in a run. A write is abandoned after apiWriteTimeout, so
	// that the pause is not that of one request that the dead leader has lost.
	apiKills, apiWriteTimeout = 3, 200 * time.Millisecond

	apiLocalTitle = "API server on one member"
	apiAllTitle   = "API server on all members"
)

// measureAPIServer records what the users of Kubernetes wait for.
func measureAPIServer(ctx context.Context, s *session) error {
	on := func(measure func(*testbed) ([]float64, error)) func(subject) ([]float64, error) {
		return func(sub subject) ([]float64, error) {
			b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{tls: true})
			if err != nil {
				return nil, err
			}
			defer b.stop()
			return measure(b)
		}
	}
	for _, title := range []string{apiLocalTitle, apiAllTitle} {
		of := func(metric string, atMost float64) line {
			return line{Condition: title, Metric: metric, Format: "%.1f", AtMost: atMost}
		}
		err := s.compare(ctx, []line{
			of("consistent list, p50, ms", 0.2), of("consistent list, p90, ms", 0.2),
			of("get, p50, ms", 1), of("create, p50, ms", 1), of("write to watch event, p50, ms", 1),
			of("CPU of the members, % of a core", 1),
			of("CPU of the API server, % of a core", 1.05),
			of("idle CPU of both, % of a core", 1.05),
		}, on(func(b *testbed) ([]float64, error) {
			endpoints, err := b.leaderFirst(ctx)
			if err != nil {
				return nil, err
			}
			if title == apiLocalTitle {
				endpoints = endpoints[1:2] // most API servers are next to a follower
			}
			return b.measureAPIRequests(ctx, endpoints, s.steady)
		}))
		if err != nil {
			return err
		}
	}
	pods := s.scaled(apiPods)
	return s.compare(ctx, []line{
		{
			Condition: apiAllTitle, Metric: "pause when the leader dies, ms",
			Format: "%.0f", AtMost: 1,
		},
		{
			Condition: apiAllTitle, Metric: fmt.Sprintf("startup with %d pods, s", pods),
			Format: "%.1f", AtMost: 1,
		},
	}, on(func(b *testbed) ([]float64, error) {
		paused, err := b.measureAPIFailover(ctx)
		if err != nil {
			return nil, err
		}
		startup, err := b.measureAPIStartup(ctx, pods)
		return []float64{millis(paused), startup.Seconds()}, err
	}))
}

// measureAPIRequests reads a quiet resource while another is written, and then lets both idle.
func (b *testbed) measureAPIRequests(
	ctx context.Context, endpoints []string, d time.Duration,
) ([]float64, error) {
	a, err := b.startAPIServer(ctx, endpoints)
	if err != nil {
		return nil, err
	}
	defer a.stop()
	for i := range apiConfigMaps {
		err = errors.Join(err, a.create(ctx, "configmaps", fmt.Sprint("map-", i), ""))
	}
	err = errors.Join(err, a.await(ctx, namespacePath+"secrets?resourceVersion=0", "SecretList"))
	if err != nil {
		return nil, err
	}
	var lists, gets, creates, events []time.Duration
	var errs [5]error
	read := func(seed uint64, path string) ([]time.Duration, error) {
		return atRandomTimes(ctx, seed, apiReadRate, d, func(int) error {
			return a.expect(ctx, namespacePath+path, `"map-0"`)
		})
	}
	var busy, idle [2]float64
	busy, errs[0] = b.percentOfCore(a, func() {
		var all sync.WaitGroup
		all.Go(func() { lists, errs[1] = read(1, "configmaps") })
		all.Go(func() { gets, errs[2] = read(2, "configmaps/map-0") })
		creates, events, errs[3] = a.createAndWatch(ctx, d)
		all.Wait()
	})
	idle, errs[4] = b.percentOfCore(a, func() { pause(ctx, d/2) })
	return []float64{
		millis(percentile(lists, 50)), millis(percentile(lists, 90)), millis(percentile(gets, 50)),
		millis(percentile(creates, 50)), millis(percentile(events, 50)),
		busy[0], busy[1], idle[0] + idle[1],
	}, errors.Join(errs[:]...)
}

// percentOfCore returns the CPU use of the members and of the API server during work.
func (b *testbed) percentOfCore(a *apiServer, work func()) ([2]float64, error) {
	members, err1 := b.Usage()
	api, err2 := procs.ProcessUsage(a.process.Pid)
	began := time.Now()
	work()
	membersAfter, err3 := b.Usage()
	apiAfter, err4 := procs.ProcessUsage(a.process.Pid)
	scale := 100 / float64(time.Since(began))
	return [2]float64{
		scale * float64(membersAfter.CPU-members.CPU), scale * float64(apiAfter.CPU-api.CPU),
	}, errors.Join(err1, err2, err3, err4)
}

// atRandomTimes sends requests in an open loop, and returns their latencies. Regular intervals
// would stay in phase with the API server's progress requests.
func atRandomTimes(
	ctx context.Context, seed uint64, rate int, d time.Duration, request func(n int) error,
) ([]time.Duration, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	random, due := rand.New(rand.NewPCG(seed, 0)), time.Now()
	took := make([]time.Duration, int(d.Seconds()*float64(rate)))
	var requests sync.WaitGroup
	for n := 0; n < len(took) && ctx.Err() == nil; n++ {
		due = due.Add(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate)))
		pause(ctx, time.Until(due))
		began := time.Now()
		requests.Go(func() {
			if err := request(n); err != nil {
				fail(err)
			}
			took[n] = time.Since(began)
		})
	}
	requests.Wait()
	return took, context.Cause(ctx)
}

// createAndWatch creates Secrets, and returns the times until their responses and their events.
func (a *apiServer) createAndWatch(
	ctx context.Context, d time.Duration,
) (creates, events []time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*d+drainMax)
	defer cancel()
	watch, err := a.send(ctx, http.MethodGet, namespacePath+"secrets?watch=1&resourceVersion=0", "")
	if err != nil {
		return nil, nil, err
	}
	defer watch.Close()
	var sent sync.Map
	created := make(chan error, 1)
	go func() {
		var err error
		creates, err = atRandomTimes(ctx, 0, apiWriteRate, d, func(n int) error {
			sent.Store(strconv.Itoa(n), time.Now())
			return a.create(ctx, "secrets", strconv.Itoa(n), "")
		})
		created <- err
	}()
	stream := json.NewDecoder(watch)
	for err == nil && len(events) < int(d.Seconds()*apiWriteRate) {
		var e struct {
			Object struct{ Metadata struct{ Name string } }
		}
		err = stream.Decode(&e)
		if at, found := sent.Load(e.Object.Metadata.Name); found {
			events = append(events, time.Since(at.(time.Time)))
		}
	}
	err = errors.Join(err, <-created)
	return creates, events, err
}

// measureAPIFailover returns the median time from a leader's death to the next write. Meanwhile,
// each list through a second API server must contain the latest write of the first. It leaves the
// pod apiPodName(0) behind.
func (b *testbed) measureAPIFailover(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	var servers [2]*apiServer
	for i := range servers {
		a, err := b.startAPIServer(ctx, b.Endpoints())
		if err != nil {
			return 0, err
		}
		defer a.stop()
		servers[i] = a
	}
	const spec = `,"spec":{"containers":[{"name":"app","image":"app","args":[%q]}]}`
	err := servers[0].create(ctx, "pods", apiPodName(0), fmt.Sprintf(spec, podArguments()))
	if err != nil {
		return 0, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var checker sync.WaitGroup
	defer checker.Wait()
	defer fail(nil)
	checker.Go(func() { fail(checkReadAfterWrite(ctx, servers[0], servers[1])) })
	var pauses []time.Duration
	for range apiKills {
		leader, err := findLeader(ctx, b.Endpoints(), b.certs.dialOptions()...)
		began := time.Now()
		if err == nil {
			err = b.Members[leader].Kill()
		}
		if err != nil {
			return 0, errors.Join(err, context.Cause(ctx))
		}
		servers[0].createAny(ctx, "secrets")
		pauses = append(pauses, time.Since(began))
		err = errors.Join(b.Members[leader].Start(), b.Ready(ctx), context.Cause(ctx))
		if err != nil {
			return 0, err
		}
		pause(ctx, 3*time.Second) // the API servers reconnect with a backoff
	}
	return percentile(pauses, 50), context.Cause(ctx)
}

// createAny retries with new names until it has created an object or ctx is done.
func (a *apiServer) createAny(ctx context.Context, resource string) (name string) {
	for ctx.Err() == nil {
		name = strconv.FormatUint(rand.Uint64(), 36)
		try, cancel := context.WithTimeout(ctx, apiWriteTimeout)
		err := a.create(try, resource, name, "")
		if cancel(); err == nil {
			break
		}
	}
	return name
}

// checkReadAfterWrite runs until ctx is done, or a list lacks an acknowledged write.
func checkReadAfterWrite(ctx context.Context, writer, reader *apiServer) error {
	for ; ctx.Err() == nil; pause(ctx, time.Second/apiWriteRate) {
		name := writer.createAny(ctx, "configmaps")
		for ; ctx.Err() == nil; pause(ctx, apiPollInterval) {
			err := reader.expect(ctx, namespacePath+"configmaps", strconv.Quote(name))
			if errors.Is(err, errMissing) {
				return err
			} else if err == nil {
				break
			}
		}
	}
	return nil
}

func apiPodName(n int) string { return fmt.Sprintf("pod-%07d", n) }

// podArguments returns text that brings a pod to about 4 KiB.
func podArguments() string {
	var b strings.Builder
	for n := 0; b.Len() < 3300; n++ {
		fmt.Fprintf(&b, "--checkout-service-setting-%d=%x ", n, rand.Uint32())
	}
	return b.String()
}

// measureAPIStartup stores copies of the first pod, and returns the time until a new API server is
// ready and has all of them in its cache.
func (b *testbed) measureAPIStartup(ctx context.Context, pods int) (time.Duration, error) {
	const prefix = podPrefix + "default/"
	clients, err := b.connect(ctx)
	if err != nil {
		return 0, err
	}
	defer clients.close()
	first, err := clients[0].Get(ctx, prefix+apiPodName(0))
	if err != nil || len(first.Kvs) == 0 {
		return 0, errors.Join(errors.New("failed to read the first pod"), err)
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
	if err := errors.Join(err, b.awaitIdle(ctx)); err != nil {
		return 0, err
	}
	began := time.Now()
	a, err := b.startAPIServer(ctx, b.Endpoints())
	if err != nil {
		return 0, err
	}
	defer a.stop()
	// Until its cache is filled, the API server rejects a list with a label selector.
	err = a.await(ctx, namespacePath+"pods?resourceVersion=0&labelSelector=absent", "PodList")
	took := time.Since(began)
	last := apiPodName(pods - 1)
	return took, errors.Join(err,
		a.expect(ctx, namespacePath+"pods/"+last+"?resourceVersion=0", last))
}
