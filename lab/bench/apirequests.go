package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// Secrets are created at apiWriteRate, and ConfigMaps are read and listed at apiReadRate each.
	apiWriteRate, apiReadRate = 50, 20
	apiConfigMaps             = 10
	// apiWarmUp is the length of a first run, which is discarded.
	apiWarmUp = 2 * time.Second
	// apiReadRatio is the target for consistent reads, as a fraction of etcd's time.
	apiReadRatio = 0.15

	apiListMetric, apiCreateMetric      = "consistent list, p50, ms", "create, p50, ms"
	apiGetMetric, apiEventMetric        = "consistent get, p50, ms", "write to watch event, p50, ms"
	apiListTailMetric, apiGetTailMetric = "consistent list, p90, ms", "consistent get, p90, ms"
)

// apiRun is one system's result of one run.
type apiRun struct {
	lists, gets, creates, events []time.Duration
	busy, idle                   cpuUse
}

// apiMetrics lists the results that are compared with etcd's. The API server's own work is the same
// on both systems, so the targets that it dominates allow for noise.
var apiMetrics = []struct {
	name   string
	atMost float64
	of     func(*apiRun) float64
}{
	{apiListMetric, apiReadRatio, func(r *apiRun) float64 { return millisAt(r.lists, 50) }},
	{apiListTailMetric, apiReadRatio, func(r *apiRun) float64 { return millisAt(r.lists, 90) }},
	{apiGetMetric, apiReadRatio, func(r *apiRun) float64 { return millisAt(r.gets, 50) }},
	{apiGetTailMetric, apiReadRatio, func(r *apiRun) float64 { return millisAt(r.gets, 90) }},
	{apiCreateMetric, 1, func(r *apiRun) float64 { return millisAt(r.creates, 50) }},
	{apiEventMetric, 1, func(r *apiRun) float64 { return millisAt(r.events, 50) }},
	{
		"CPU of the members, % of a core", 0.7,
		func(r *apiRun) float64 { return r.busy.percent(r.busy.members) },
	},
	{
		"CPU of the API server, % of a core", 1.05,
		func(r *apiRun) float64 { return r.busy.percent(r.busy.api) },
	},
	{"idle CPU of both, % of a core", 1.05, func(r *apiRun) float64 { return r.idle.total() }},
}

func millisAt(latencies []time.Duration, percent int) float64 {
	return millis(percentile(latencies, percent))
}

// apiLines converts runs, each with the results by system, to lines.
func apiLines(title string, runs []map[string]*apiRun) (lines []line) {
	for _, m := range apiMetrics {
		values := map[string][]float64{}
		for _, run := range runs {
			for name, r := range run {
				values[name] = append(values[name], m.of(r))
			}
		}
		lines = append(lines, line{
			Condition: title, Metric: m.name, Format: "%.1f", AtMost: m.atMost, Values: values,
		})
	}
	return lines
}

// startAPILoads starts a cluster and an API server for each system. With local, the API server has
// one endpoint. The caller must call stop in any case.
func (s *session) startAPILoads(
	ctx context.Context, local bool,
) (loads []*apiLoad, stop func(), err error) {
	version := output(ctx, "", os.Getenv(apiServerVariable), "--version")
	s.measured.Facts.APIServer = strings.TrimPrefix(version, "Kubernetes v")
	beds, err := s.startForKubernetes(ctx)
	if err != nil {
		return nil, func() {}, err
	}
	// The API servers start together, so that their periodic work falls into the same runs.
	errs := make([]error, len(s.subjects))
	var starting sync.WaitGroup
	for i, sub := range s.subjects {
		l := &apiLoad{name: sub.name, bed: beds[sub.name]}
		loads = append(loads, l)
		starting.Go(func() { errs[i] = l.start(ctx, local) })
	}
	starting.Wait()
	return loads, func() {
		for _, l := range loads {
			l.stop()
		}
		beds.stop()
	}, errors.Join(errs...)
}

// measureAPIRequests reads a quiet resource while another is written.
func (s *session) measureAPIRequests(ctx context.Context, title string) error {
	loads, stop, err := s.startAPILoads(ctx, title == apiLocalTitle)
	defer stop()
	if err != nil {
		return err
	}
	ctx, endWatches := context.WithCancel(ctx)
	defer endWatches()
	for _, l := range loads {
		if err := l.prepareRequests(ctx); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	if _, err := alternate(ctx, loads, apiWarmUp); err != nil {
		return err
	}
	runs := make([]map[string]*apiRun, s.runs)
	for n := range runs {
		err := s.unthrottled(ctx, func() (err error) {
			if runs[n], err = alternate(ctx, loads, s.steady); err != nil {
				return err
			}
			return measureIdle(ctx, loads, s.steady, runs[n])
		})
		if err != nil {
			return err
		}
		for _, l := range apiLines(title, runs[n:n+1]) {
			for _, sub := range s.subjects {
				if value := l.value(sub.name, false); value != "" {
					s.progress.step("%s: %s: %s: %s", title, sub.name, l.Metric, value)
				}
			}
		}
	}
	return s.record(apiLines(title, runs)...)
}

// alternate returns the results of a run of length d, by system.
func alternate(ctx context.Context, loads []*apiLoad, d time.Duration) (map[string]*apiRun, error) {
	run := map[string]*apiRun{}
	for _, l := range loads {
		run[l.name] = new(apiRun)
	}
	return run, eachSecond(loads, d, func(l *apiLoad, seed uint64) error {
		return l.sendForASecond(ctx, seed, run[l.name])
	})
}

// eachSecond loads each system for d in total, one second at a time. The speed of a virtual machine
// varies more between longer turns than the systems differ.
func eachSecond(loads []*apiLoad, d time.Duration, send func(_ *apiLoad, seed uint64) error) error {
	for n := range max(1, int(d.Seconds())) {
		seed := rand.Uint64()
		for i := range loads {
			l := loads[(i+n)%len(loads)]
			if err := send(l, seed); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
	}
	return nil
}

// measureIdle measures all systems at the same time.
func measureIdle(
	ctx context.Context, loads []*apiLoad, d time.Duration, run map[string]*apiRun,
) error {
	errs := make([]error, len(loads))
	var all sync.WaitGroup
	for i, l := range loads {
		all.Go(func() { errs[i] = l.addCPU(&run[l.name].idle, d, func() { wait.For(ctx, d) }) })
	}
	all.Wait()
	return errors.Join(append(errs, ctx.Err())...)
}

// apiLoad is the API server of one system, with its clients.
type apiLoad struct {
	name   string
	bed    *testbed
	server *apiServer
	// secrets is the watch of the Secrets after prepareRequests, which endWatch cancels.
	secrets  *json.Decoder
	endWatch context.CancelFunc
}

// start starts the API server on all members, or on one. The caller must call stop in any case.
func (l *apiLoad) start(ctx context.Context, local bool) error {
	endpoints, err := l.bed.leaderFirst(ctx)
	if err != nil {
		return err
	}
	if local {
		endpoints = endpoints[1:2] // most API servers are next to a follower
	}
	l.server, err = l.bed.startAPIServer(ctx, endpoints)
	return err
}

// prepareRequests creates the ConfigMaps, and watches the Secrets until ctx is canceled.
func (l *apiLoad) prepareRequests(ctx context.Context) (err error) {
	ctx, l.endWatch = context.WithCancel(ctx)
	for i := range apiConfigMaps {
		err = errors.Join(err, l.server.Create(ctx, "configmaps", fmt.Sprint("map-", i), ""))
	}
	const secrets = namespacePath + "secrets?resourceVersion=0"
	if err := errors.Join(err, l.server.Await(ctx, secrets, "SecretList")); err != nil {
		return err
	}
	watch, err := l.server.Send(ctx, http.MethodGet, secrets+"&watch=1&timeoutSeconds=86400", "")
	l.secrets = json.NewDecoder(watch)
	return err
}

func (l *apiLoad) stop() {
	if l.server != nil {
		l.server.Close()
	}
}

// sendForASecond adds a second of load to r. The seed determines when the requests are sent.
func (l *apiLoad) sendForASecond(ctx context.Context, seed uint64, r *apiRun) error {
	ctx, cancel := context.WithTimeout(ctx, drainMax)
	defer cancel()
	defer context.AfterFunc(ctx, l.endWatch)()
	read := func(path string) func() error {
		return func() error { return l.server.Expect(ctx, namespacePath+path, `"map-0"`) }
	}
	create := func() error { // the name carries the send time to the watcher
		name := fmt.Sprint(time.Now().UnixNano(), "-", strconv.FormatUint(rand.Uint64(), 36))
		return l.server.Create(ctx, "secrets", name, "")
	}
	var errs [5]error
	errs[0] = l.addCPU(&r.busy, time.Second, func() {
		var all sync.WaitGroup
		all.Go(func() { errs[1] = scatter(seed, apiReadRate, &r.lists, read("configmaps")) })
		all.Go(func() { errs[2] = scatter(seed+1, apiReadRate, &r.gets, read("configmaps/map-0")) })
		all.Go(func() { errs[3] = scatter(seed+2, apiWriteRate, &r.creates, create) })
		errs[4] = l.receiveEvents(apiWriteRate, &r.events)
		all.Wait()
	})
	return errors.Join(errs[:]...)
}

// receiveEvents appends the delays of the next count watch events.
func (l *apiLoad) receiveEvents(count int, delays *[]time.Duration) error {
	for range count {
		var e struct {
			Object struct{ Metadata struct{ Name string } }
		}
		var sent int64
		err := l.secrets.Decode(&e)
		if err == nil {
			_, err = fmt.Sscanf(e.Object.Metadata.Name, "%d-", &sent)
		}
		if err != nil {
			return fmt.Errorf("the watch of the Secrets failed: %w", err)
		}
		*delays = append(*delays, time.Since(time.Unix(0, sent)))
	}
	return nil
}

// scatter sends count requests at random times within a second, and appends their latencies.
// Regular intervals would stay in phase with the API server's progress requests.
func scatter(seed uint64, count int, latencies *[]time.Duration, request func() error) error {
	random := rand.New(rand.NewPCG(seed, 0))
	took, errs := make([]time.Duration, count), make([]error, count)
	var requests sync.WaitGroup
	for n := range count {
		due := time.After(time.Duration(random.Int64N(int64(time.Second))))
		requests.Go(func() {
			<-due
			began := time.Now()
			errs[n] = request()
			took[n] = time.Since(began)
		})
	}
	requests.Wait()
	*latencies = append(*latencies, took...)
	return cmp.Or(errs...)
}

// cpuUse is the CPU time of a cluster and its API server. elapsed is the nominal length of the
// load, so that slow responses do not lower a system's share of a core.
type cpuUse struct{ members, api, elapsed time.Duration }

func (u cpuUse) percent(cpu time.Duration) float64 {
	return 100 * cpu.Seconds() / u.elapsed.Seconds()
}

func (u cpuUse) total() float64 { return u.percent(u.members + u.api) }

// addCPU adds the CPU time during work, which lasts about d, to u.
func (l *apiLoad) addCPU(u *cpuUse, d time.Duration, work func()) error {
	before, err1 := l.cpu()
	work()
	after, err2 := l.cpu()
	u.members += after.members - before.members
	u.elapsed += d
	u.api += after.api - before.api
	return errors.Join(err1, err2)
}

func (l *apiLoad) cpu() (u cpuUse, err error) {
	u.api, err = processCPU(l.server.PID())
	for _, m := range l.bed.Members {
		cpu, memberErr := processCPU(m.PID())
		u.members, err = u.members+cpu, errors.Join(err, memberErr)
	}
	return u, err
}

// processCPU reads the clock of clock_getcpuclockid(3), because /proc counts in steps of 10 ms.
func processCPU(pid int) (time.Duration, error) {
	const schedulerClock = 2
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t); err != nil {
		return 0, fmt.Errorf("failed to read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}
