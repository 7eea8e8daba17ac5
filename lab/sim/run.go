package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Values of Options.Store.
const (
	StoreDrawn  = ""       // one seed in four uses the real store
	StoreReal   = "real"   // all seeds use the real store
	StoreMemory = "memory" // all seeds use an in-memory map
)

// Options selects the seeds to run and configures the runs.
type Options struct {
	// Seed is the first seed, and Count the number of consecutive seeds, at least 1.
	Seed  uint64
	Count int
	// Members is the size of the group. If it is 0, the seed selects 1 to 5. Replaying a seed
	// requires the same value.
	Members int
	// Store is StoreDrawn, StoreReal or StoreMemory. Replaying a seed requires the same value.
	Store string
	// Witness gives every run a witness, and 2 or 4 members unless Members is set. Otherwise, one
	// seed in five has a witness. Replaying a seed requires the same value.
	Witness bool
	// Scenario is one of Scenarios, or "" for everything that the simulator can do. Replaying a
	// seed requires the same value.
	Scenario string
	// VerifyReplay runs each seed twice and compares the traces.
	VerifyReplay bool
	// KeepGoing continues after a violation.
	KeepGoing bool
	// Verbose, if set, receives a log line for every event, with simulated timestamps.
	Verbose io.Writer
	// Worker, if set, is the command line of a program that calls Worker with its standard input
	// and output. The seeds are then distributed over Workers such processes. One process can
	// execute only one run at a time, because Raft draws its election timeouts from a process-wide
	// source.
	Worker  []string
	Workers int
	// Progress, if set, is called after each seed.
	Progress func(done int, r RunResult)
}

// MaxMembers limits Options.Members.
const MaxMembers = 9

// Validate returns an error if the options are invalid.
func (o Options) Validate() error {
	switch {
	case o.Count < 1:
		return fmt.Errorf("invalid number of seeds %d: must be at least 1", o.Count)
	case o.Members < 0 || o.Members > MaxMembers:
		return fmt.Errorf("invalid number of members %d: expected 1 to %d", o.Members, MaxMembers)
	case !slices.Contains([]string{StoreDrawn, StoreReal, StoreMemory}, o.Store):
		return fmt.Errorf("unknown store %q: expected %q or %q", o.Store, StoreReal, StoreMemory)
	case o.Scenario != "" && scenarios[o.Scenario] == nil:
		return fmt.Errorf("unknown scenario %q: expected one of %s", o.Scenario,
			strings.Join(Scenarios(), ", "))
	case o.Workers < 0:
		return fmt.Errorf("invalid number of workers %d: must not be negative", o.Workers)
	}
	return nil
}

// Report summarizes the runs of all seeds.
type Report struct {
	Runs       int   `json:"runs"`
	Operations int64 `json:"operations"`
	// Violations lists the failed runs in seed order.
	Violations []RunResult `json:"violations,omitempty"`
	// Differences lists the seeds whose replay differed from the first run.
	Differences []uint64 `json:"differences,omitempty"`
	// Trace is the sum of the trace hashes of all runs, so it does not depend on their order.
	Trace  uint64 `json:"trace"`
	Counts Counts `json:"-"`
}

// OK reports whether all runs passed.
func (r Report) OK() bool { return len(r.Violations) == 0 && len(r.Differences) == 0 }

func (r *Report) add(run seedRun) {
	r.Runs++
	r.Operations += int64(run.Operations)
	r.Counts.Add(run.Counts)
	r.Trace += run.Trace
	if run.Violation != "" {
		r.Violations = append(r.Violations, run.RunResult)
	}
	if run.Different {
		r.Differences = append(r.Differences, run.Seed)
	}
}

// seedRun is a RunResult, and whether its replay differed.
type seedRun struct {
	RunResult
	Different bool `json:"different,omitempty"`
}

// ErrWorker is wrapped by the error for a failed worker process.
var ErrWorker = errors.New("simulation worker failed")

// Run runs all seeds. It stops early if ctx is canceled, or at the first violation unless KeepGoing
// is set. Violations are listed in the report; an error means that the simulation itself could not
// run.
func Run(ctx context.Context, o Options) (Report, error) {
	var r Report
	if err := o.Validate(); err != nil {
		return r, err
	}
	emit := func(run seedRun) bool {
		r.add(run)
		if o.Progress != nil {
			o.Progress(r.Runs, run.RunResult)
		}
		return ctx.Err() == nil && (r.OK() || o.KeepGoing)
	}
	var err error
	if len(o.Worker) > 0 && o.Workers > 1 && o.Verbose == nil {
		err = runWorkers(o, emit)
	} else {
		o.runHere(1, emit)
	}
	slices.SortFunc(r.Violations, func(a, b RunResult) int {
		return int(min(1, max(-1, int64(a.Seed-b.Seed))))
	})
	slices.Sort(r.Differences)
	return r, err
}

// runHere runs every stride-th seed in this process while emit returns true.
func (o Options) runHere(stride int, emit func(seedRun) bool) {
	for i := 0; i < o.Count; i += stride {
		seed := o.Seed + uint64(i)
		run := seedRun{RunResult: runSeed(seed, o)}
		if o.VerifyReplay {
			again := o
			again.Verbose = nil
			second := runSeed(seed, again)
			run.Different = second.Trace != run.Trace || second.Violation != run.Violation
		}
		if !emit(run) {
			return
		}
	}
}

// ReplayCommand returns the command line that replays one seed with the options o.
func (o Options) ReplayCommand(seed uint64) string {
	s := fmt.Sprintf("go run -C lab ./cmd/kvorum-lab sim --seed %d --count 1", seed)
	if o.Members != 0 {
		s += fmt.Sprintf(" --members %d", o.Members)
	}
	if o.Store != StoreDrawn {
		s += " --store " + o.Store
	}
	if o.Witness {
		s += " --witness"
	}
	if o.Scenario != "" {
		s += " --scenario " + o.Scenario
	}
	return s
}
