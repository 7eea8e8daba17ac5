package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"
)

// The benchmark of harmlessness runs ordinary applications on etcd, on Kvorum's defaults, and on
// Kvorum without its protections.
const (
	unprotectedName = "unprotected"
	// Each group of mixesPerGroup seeds gets new clusters, and the next of memoryLimitsMiB.
	mixesPerGroup = 20
	// pacedTime is the duration of the paced applications of a mix.
	pacedTime = 400 * time.Millisecond
)

// memoryLimitsMiB are the limits of a member's container, where 0 means none.
var memoryLimitsMiB = []int{0, 384, 256}

// scenario is a set of applications that run at the same time.
type scenario struct {
	name string
	apps []application
	// member is the position of the member that serves them; the leader is at 0.
	member int
	// With oneHost, all applications have the same address. With jitter, the followers stall.
	oneHost, jitter bool
}

// generateMix returns the scenario of a seed.
func generateMix(seed int) scenario {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	// Sizes are log-uniform, so that most mixes are quick and some are large.
	size := func(least, most float64) int {
		return int(least * math.Pow(most/least, random.Float64()))
	}
	coin := func() bool { return random.IntN(2) == 0 }
	all := []application{
		lister(size(10, 100), pacedTime), burst(size(100, 4000), coin()),
		importer(size(2, 100), 1, size(100, 2000)), reconnectStorm(size(10, 300), size(1, 300)),
		watchers(size(20, 3500)), lockWaiters(size(5, 80)),
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	s := scenario{
		apps:   append(all[:1+random.IntN(3)], poller(size(20, 200), pacedTime, coin())),
		member: random.IntN(members), oneHost: coin(), jitter: coin(),
	}
	s.name = fmt.Sprintf("seed %d (member %d, one host %t, jitter %t)", seed, s.member, s.oneHost,
		s.jitter)
	for _, a := range s.apps {
		s.name += "; " + a.name
	}
	return s
}

// comparedRuns holds the results of one scenario, by system.
type comparedRuns map[string]scenarioResult

// harm returns the number of requests that Kvorum failed although etcd served all, within the
// limit.
func (c comparedRuns) harm(limitMiB int) int {
	etcd := c[etcdName]
	if etcd.failed > 0 || limitMiB > 0 && etcd.peakBytes > int64(limitMiB)<<20 {
		return 0
	}
	return c[kvorumName].failed
}

// runScenarios runs each scenario on all systems, in rotating order.
func (s *session) runScenarios(
	ctx context.Context, subjects []subject, limitMiB int, all []scenario,
) (results []comparedRuns, err error) {
	beds := make([]*testbed, len(subjects))
	for i, sub := range subjects {
		if sub.name == kvorumName && limitMiB > 0 { // the default in such a container
			sub.system.Flags = append(slices.Clone(sub.system.Flags),
				fmt.Sprintf("--memory-budget=%dMiB", limitMiB*9/10))
		}
		if beds[i], err = s.start(ctx, sub, conditions{}); err != nil {
			return nil, err
		}
		defer beds[i].stop()
		if err := beds[i].fill(ctx, fillClients, listedKeys, smallValueSize); err != nil {
			return nil, err
		}
	}
	for n, sc := range all {
		runs, text := comparedRuns{}, ""
		for i := range subjects {
			i = (i + n) % len(subjects)
			if runs[subjects[i].name], err = sc.run(ctx, beds[i], n); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", subjects[i].name, sc.name, err)
			}
		}
		for _, sub := range subjects {
			text += fmt.Sprintf("\n    %-11s %v", sub.name, runs[sub.name])
		}
		s.progress.step("%s%s", sc.name, text)
		results = append(results, runs)
	}
	return results, nil
}

var errNeedsBoth = errors.New("this part compares Kvorum with etcd: omit --systems")

// measureMixes counts the failed requests of generated mixes, and measures the protections' cost.
func measureMixes(ctx context.Context, s *session) error {
	if len(s.subjects) < 2 {
		return errNeedsBoth
	}
	off := subject{unprotectedName, s.tools.subject.system}
	off.system.Flags = []string{"--fair-scheduling=false", "--memory-budget=off"}
	var harm, failed float64
	costs := map[bool][]float64{} // by whether the mix takes over a quarter of the CPUs
	for seed, end := s.firstSeed, s.firstSeed+s.mixes; seed < end; {
		var mixes []scenario
		group := seed / mixesPerGroup
		for ; seed < end && seed/mixesPerGroup == group; seed++ {
			mixes = append(mixes, generateMix(seed))
		}
		limit := memoryLimitsMiB[group%len(memoryLimitsMiB)]
		results, err := s.runScenarios(ctx, append(slices.Clone(s.subjects), off), limit, mixes)
		if err != nil {
			return err
		}
		for _, r := range results {
			harm, failed = harm+float64(r.harm(limit)), failed+float64(r[kvorumName].failed)
			heavy := r[unprotectedName].cores > float64(runtime.NumCPU())/4
			costs[heavy] = append(costs[heavy], r[kvorumName].slowdown(r[unprotectedName]))
		}
	}
	row := func(metric, format string, value, atMost float64) line {
		return line{
			Condition: fmt.Sprintf("%d generated mixes of applications", s.mixes), Metric: metric,
			Format: format, Values: map[string][]float64{kvorumName: {value}}, AtMost: atMost,
			Absolute: true,
		}
	}
	const cost = "time relative to no protections, %d %s mixes"
	return s.record(
		row("failed requests", "%.0f", failed, 0),
		row("of those, served by etcd in the same memory", "%.0f", harm, 0.5),
		row(fmt.Sprintf(cost, len(costs[false]), "light"), "%.2f", geomean(costs[false]), 1.1),
		row(fmt.Sprintf(cost, len(costs[true]), "heavy"), "%.2f", geomean(costs[true]), 0))
}

// geomean returns 1 for no values.
func geomean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += math.Log(v) / float64(len(values))
	}
	return math.Exp(sum)
}
