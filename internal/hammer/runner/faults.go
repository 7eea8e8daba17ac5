package runner

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// defaultFaultEvery is the default interval between faults.
const defaultFaultEvery = 10 * time.Second

// faultFlags configures fault injection.
type faultFlags struct {
	kinds string
	every time.Duration
	dir   string
	known []FaultKind
}

func (f *faultFlags) add(flags *pflag.FlagSet, known []FaultKind, cluster string) {
	f.known = known
	flags.StringVar(&f.kinds, "faults", "",
		"faults to inject into "+cluster+", comma-separated: "+faultChoices(known)+
			" (the default if no value is given)")
	flags.Lookup("faults").NoOptDefVal = AnyFault
	flags.DurationVar(&f.every, "fault-every", defaultFaultEvery, "interval between injected faults")
}

// Arguments consumes a positional argument that is really the value of --faults, and returns the
// rest. That value is optional, so "--faults kill" is parsed as a flag followed by an argument.
func (f *Flags) Arguments(args []string) (left []string) {
	for _, arg := range args {
		// An unknown fault is consumed too, so that its error lists the known ones.
		isEndpoint := strings.Contains(arg, ":")
		if f.faults.kinds == AnyFault && !isEndpoint {
			f.faults.kinds = arg
		} else {
			left = append(left, arg)
		}
	}
	return left
}

// check rejects fault injection flags that would have no effect without --faults. For example, a
// user might expect --dir alone to select the cluster to load.
func (f *faultFlags) check(flags *pflag.FlagSet) error {
	for _, name := range []string{"dir", "fault-every"} {
		if f.kinds == "" && flags.Changed(name) {
			return usage.Errorf("--%s requires --faults: add --faults or omit the flag (use "+
				"--endpoints to select the cluster)", name)
		}
	}
	return nil
}

// plan returns the fault plan of a run, which is empty without --faults.
func (f *faultFlags) plan(seed uint64) (Plan, error) {
	if f.kinds == "" {
		return Plan{}, nil
	}
	return NewPlan(f.known, f.kinds, f.every, seed)
}

// endpoints returns the endpoints to load. With --faults and without --endpoints, these are the
// endpoints of the cluster that receives the faults.
func (f *Flags) endpoints() []string {
	if f.faults.kinds != "" && !f.cmd.Flags().Changed("endpoints") {
		if all := updir.Endpoints(f.faults.dir); len(all) > 0 {
			return all
		}
	}
	return f.List()
}

// isUnnamed reports whether the default endpoint is used only because no cluster was specified and
// no kvorum up cluster was found. That endpoint may belong to an unrelated cluster.
func (f *Flags) isUnnamed() bool {
	return f.Endpoints == "" && os.Getenv(clientflags.EndpointsEnv) == "" &&
		os.Getenv(clientflags.EtcdctlEnv) == "" && slices.Equal(f.endpoints(),
		[]string{clientflags.DefaultEndpoint}) && updir.Endpoints(updir.DefaultDir) == nil
}

// faultTarget returns the cluster that receives the faults.
func (s target) faultTarget() FaultTarget {
	if s.lab != nil {
		return s.lab
	}
	return UpCluster{Dir: s.flags.faults.dir}
}

// faultNames maps the endpoints to the names under which faults list their members.
func (s target) faultNames() (map[string]string, error) {
	members, endpoints, err := s.faultTarget().Members()
	names := map[string]string{}
	for _, e := range s.endpoints {
		for i := range members {
			if bare(endpoints[i]) == bare(e) {
				names[e] = members[i]
			}
		}
	}
	return names, err
}

// injectFaults starts injecting faults when the warm-up ends, and stops the load if members fail to
// recover. The returned function stops the injection, waits for all members to recover, and returns
// the injected faults.
func (s target) injectFaults(
	ctx context.Context, load *hammer.Load, plan Plan, end func(),
) func() ([]Fault, error) {
	if plan.None() {
		return func() ([]Fault, error) { return nil, nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	leads := func(endpoint string) bool {
		m, err := s.member(ctx, endpoint)
		return err == nil && m.Leader
	}
	var begin sync.Once
	var running sync.WaitGroup
	var made []Fault
	var err error
	tell := load.Tell
	load.Tell = func(i hammer.Interval) {
		if !i.WarmUp {
			begin.Do(func() {
				running.Go(func() {
					if made, err = plan.Run(ctx, s.faultTarget(), leads); err != nil {
						end()
					}
				})
			})
		}
		tell(i)
	}
	return func() ([]Fault, error) {
		cancel()
		running.Wait()
		return made, err
	}
}

// recoveryFailures returns the members that did not recover from the last fault, for the checker. A
// running but unresponsive member may just be slow, so it counts only after an outage of all
// members.
func (r *Run) recoveryFailures(at func(time.Time) time.Duration) []checker.RecoveryFailure {
	if r.recoveryErr == nil || len(r.Faults) == 0 {
		return nil
	}
	last := r.Faults[len(r.Faults)-1]
	if !errors.Is(r.recoveryErr, ErrExited) &&
		!(errors.Is(r.recoveryErr, ErrNotReady) && last.mustRecover) {
		return nil
	}
	return []checker.RecoveryFailure{{
		Who: strings.Join(last.Members, ", "), Text: last.Text,
		Reason: errors.Unwrap(r.recoveryErr).Error(),
		Since:  at(last.Began), Until: at(last.Ended),
	}}
}
