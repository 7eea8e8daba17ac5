package runner

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/hammer/faultlab"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// defaultFaultEvery is the default interval between faults.
const defaultFaultEvery = 10 * time.Second

// faultFlags configures fault injection.
type faultFlags struct {
	kinds string
	every time.Duration
	dir   string
	// lab is the server executable of the temporary cluster that --lab starts: a path, ownProgram,
	// or "" without --lab. labSize is the number of members, and labFlags are their flags.
	lab, labFlags string
	labSize       int
}

// ownProgram selects the running executable.
const ownProgram = "kvorum"

func (f *faultFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.kinds, "faults", "",
		"faults to inject into the kvorum up cluster in --dir or the --lab cluster, "+
			"comma-separated: "+FaultNames()+
			"; process, network or disk for a whole group; or any (the default if no value is "+
			"given)")
	flags.Lookup("faults").NoOptDefVal = AnyFault
	flags.DurationVar(&f.every, "fault-every", defaultFaultEvery, "interval between injected faults")
	flags.StringVar(&f.dir, "dir", devcluster.DefaultDir,
		"directory of the kvorum up cluster that --faults acts on")
	flags.StringVar(&f.lab, "lab", "",
		"start a temporary cluster that supports network and disk faults (those require "+
			"Linux and root); --lab=PATH runs another kvorum or etcd binary")
	flags.Lookup("lab").NoOptDefVal = ownProgram
	flags.IntVar(&f.labSize, "lab-size", defaultLabSize, "number of members in the --lab cluster")
	flags.StringVar(&f.labFlags, "lab-flags", "",
		`space-separated flags for the members of the --lab cluster, such as --lab-flags="--snapshot-count=1000"`)
}

// defaultLabSize is the default of --lab-size.
const defaultLabSize = 3

// Arguments consumes the positional arguments that are really flag values, and returns the rest.
// The values of --faults and --lab are optional, so "--faults kill" and "--lab ./etcd" are parsed
// as a flag followed by an argument.
func (f *Flags) Arguments(args []string) (left []string) {
	for _, arg := range args {
		_, noFaults := NewPlan(arg, time.Minute, 0)
		_, noProgram := exec.LookPath(arg)
		switch {
		case f.faults.kinds == AnyFault && noFaults == nil:
			f.faults.kinds = arg
		case f.faults.lab == ownProgram && (noProgram == nil || filepath.Base(arg) != arg):
			f.faults.lab = arg
		default:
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
	return NewPlan(f.kinds, f.every, seed)
}

// endpoints returns the endpoints to load. With --faults and without --endpoints, these are the
// endpoints of the cluster that receives the faults.
func (f *Flags) endpoints() []string {
	if f.faults.kinds != "" && !f.cmd.Flags().Changed("endpoints") {
		if all := devcluster.Endpoints(f.faults.dir); len(all) > 0 {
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
		[]string{clientflags.DefaultEndpoint}) && devcluster.Endpoints(devcluster.DefaultDir) == nil
}

// faultTarget returns the cluster that receives the faults.
func (s target) faultTarget() FaultTarget {
	leads := func(ctx context.Context, at string) bool {
		m, err := s.member(ctx, at)
		return err == nil && m.Leader
	}
	if s.lab != nil {
		return labCluster{s.lab, leads}
	}
	return UpCluster{Dir: s.flags.faults.dir, Leads: leads}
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
	var begin sync.Once
	var running sync.WaitGroup
	var made []Fault
	var err error
	tell := load.Tell
	load.Tell = func(i hammer.Interval) {
		if !i.WarmUp {
			begin.Do(func() {
				running.Go(func() {
					if made, err = plan.Run(ctx, s.faultTarget()); err != nil {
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
	if !errors.Is(r.recoveryErr, faultlab.ErrExited) &&
		!(errors.Is(r.recoveryErr, faultlab.ErrNotReady) && last.Kind == Outage) {
		return nil
	}
	return []checker.RecoveryFailure{{
		Who: strings.Join(last.Members, ", "), Text: last.Text,
		Reason: errors.Unwrap(r.recoveryErr).Error(),
		Since:  at(last.Began), Until: at(last.Ended),
	}}
}
