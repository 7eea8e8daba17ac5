package runner

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxSteps limits the runs of a sweep, including repetitions.
const maxSteps = 100

// maxVerified limits the requests of a run with --verify, because the history is kept in memory.
// The run ends when it reaches the limit.
const maxVerified = 20_000_000

// verifiedLimit returns maxVerified, reduced for range requests, because every key read is
// recorded.
func verifiedLimit(w *workload.Config) int64 {
	all := 0
	for _, weight := range w.Mix {
		all += weight
	}
	return maxVerified / int64(max(1, 1+w.RangeKeys*w.Mix[workload.Range]/all))
}

// step is one run of a sweep.
type step struct {
	load   hammer.Load
	work   workload.Config
	faults Plan
	round  int // counted from 1; 0 if there is only one round
	nodes  int // number of Kubernetes nodes; 0 without the profile
	// noFaults lists the requested faults that cannot be injected, and why.
	noFaults []string
}

// steps validates the flags and returns the runs that they specify.
func (f *Flags) steps() ([]step, error) {
	if err := f.CheckTimeout(); err != nil {
		return nil, err
	}
	if err := f.faults.check(f.cmd.Flags()); err != nil {
		return nil, err
	}
	if err := f.profile.check(f.cmd.Flags()); err != nil {
		return nil, err
	}
	base := step{load: f.load, work: f.work}
	if base.load.Duration == 0 && base.load.Requests == 0 {
		base.load.Duration = defaultDuration
	}
	base.load.Timeout, base.work.Timeout = f.Timeout, f.Timeout
	if !f.cmd.Flags().Changed("range-keys") {
		base.work.RangeKeys = min(base.work.RangeKeys, base.work.Keys)
	}
	if base.work.Seed == 0 {
		base.work.Seed = rand.Uint64()>>32 | 1 // short enough to type
	}
	mix := f.mix
	if mix == "" {
		mix = map[bool]string{false: defaultMix, true: verifiedMix}[f.work.Verify && !f.rest]
	}
	var err error
	if base.faults, err = f.faults.plan(base.work.Seed); err != nil {
		return nil, err
	}
	if base.work.Mix, err = workload.ParseMix(mix); err != nil {
		return nil, err
	}
	if base.work.Verify {
		most := verifiedLimit(&base.work)
		if base.load.Requests > most {
			return nil, usage.Errorf("--total %d: --verify can record at most %d requests of "+
				"this mix",
				base.load.Requests, most)
		}
		base.load.Requests = cmp.Or(base.load.Requests, most)
	}
	if f.rest {
		if err := base.work.CheckREST(); err != nil {
			return nil, err
		}
	}
	steps := []step{base}
	for _, list := range []struct {
		name, text string
		set        func(s *step, text string) error
	}{
		{"value-size", f.values, setValueSize}, {"rate", f.rates, setRate},
		{"clients", f.clients, setClients},
	} {
		if steps, err = sweep(steps, list.text, list.set); err != nil {
			return nil, fmt.Errorf("--%s %w", list.name, err)
		}
	}
	if f.profile.name != "" {
		if steps, err = f.kubernetesSteps(steps); err != nil {
			return nil, err
		}
	}
	if steps, err = repeat(steps, f.rounds); err != nil {
		return nil, err
	}
	for i := range steps {
		steps[i].work.Prefix = fmt.Sprintf("%s%08x-%08x/%d/", workload.Top, base.work.Seed,
			rand.Uint32(), i+1)
		if err := steps[i].work.Validate(); err != nil {
			return nil, err
		}
		if err := steps[i].load.Validate(); err != nil {
			return nil, &usage.Error{Err: err}
		}
	}
	if f.connections < 0 || f.connections > maxConnections {
		return nil, usage.Errorf("--connections %d: expected 1 to %d, or 0 for automatic",
			f.connections,
			maxConnections)
	}
	return steps, nil
}

// repeat cycles through the steps, so that changing conditions on the machine affect all of them
// equally.
func repeat(steps []step, rounds int) ([]step, error) {
	if most := maxSteps / len(steps); rounds < 1 || rounds > most {
		return nil, usage.Errorf("--runs %d: expected 1 to %d, because a benchmark is limited to "+
			"%d runs in total",
			rounds, most, maxSteps)
	}
	if rounds == 1 {
		return steps, nil
	}
	all := slices.Repeat(steps, rounds)
	for i := range all {
		all[i].round = 1 + i/len(steps)
	}
	return all, nil
}

// sweep expands each step into one step per element of a comma-separated list.
func sweep(steps []step, list string, set func(s *step, text string) error) ([]step, error) {
	var out []step
	for _, s := range steps {
		for text := range strings.SplitSeq(list, ",") {
			text = strings.TrimSpace(text)
			if len(text) > 1 && text[0] == '0' && strings.Trim(text, "0123456789") == "" {
				return nil, usage.Errorf("%q: commas separate the runs of a sweep: write numbers "+
					"without thousands separators, such as 1000", list)
			}
			if err := set(&s, text); err != nil {
				return nil, err
			}
			if out = append(out, s); len(out) > maxSteps {
				return nil, usage.Errorf("%s: a sweep is limited to %d runs", list, maxSteps)
			}
		}
	}
	return out, nil
}

func setClients(s *step, text string) (err error) {
	if s.load.Clients, err = strconv.Atoi(text); err != nil || s.load.Clients < 1 {
		return usage.Errorf("%q: expected a positive number of clients, or a comma-separated list",
			text)
	}
	return nil
}

func setRate(s *step, text string) (err error) {
	if s.load.Rate, err = strconv.ParseFloat(text, 64); err != nil || !(s.load.Rate >= 0) {
		return usage.Errorf("%q: expected a number of requests per second, or a comma-separated "+
			"list", text)
	}
	return nil
}

func setValueSize(s *step, text string) error {
	least, most, isRange := strings.Cut(text, "-")
	if !isRange {
		most = least
	}
	var err1, err2 error
	s.work.ValueMin, err1 = parseSize(least)
	s.work.ValueMax, err2 = parseSize(most)
	if err1 != nil || err2 != nil {
		return usage.Errorf("%q: expected a size in bytes, such as 256, 64KiB or 100-1000", text)
	}
	return nil
}

// parseSize caps a huge size, so that it fits an int and still fails validation.
func parseSize(text string) (int, error) {
	size, err := budget.ParseSize(text)
	return int(min(size, workload.MaxValueBytes+1)), err
}
