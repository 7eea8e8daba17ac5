package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Result is the result of a whole benchmark, and its JSON representation.
type Result struct {
	// OK is false if verification found a violation or was inconclusive.
	OK bool `json:"ok"`
	// Interrupted is true if the benchmark ended early.
	Interrupted bool `json:"interrupted,omitempty"`
	// InterruptedBy is the error that ended the benchmark.
	InterruptedBy string `json:"interrupted_by,omitempty"`
	// Command reproduces the benchmark.
	Command string   `json:"command"`
	Machine Machine  `json:"machine"`
	Members []Member `json:"members"`
	// Lab is the executable and flags of the members that a Lab has started.
	Lab  string `json:"lab,omitempty"`
	Runs []*Run `json:"runs"`
	// Spread has one item per workload if --runs repeated the workloads.
	Spread []Spread `json:"spread,omitempty"`
	// Comparison is set if two systems were compared.
	Comparison *Comparison `json:"comparison,omitempty"`
}

func (r *Result) add(run *Run) {
	r.Runs = append(r.Runs, run)
	run.Limit, run.NotDurable = r.limit(run), run.notDurable()
	r.Interrupted = r.Interrupted || run.Interrupted
	r.OK = r.OK && (run.Verdict == nil || run.Verdict.OK())
}

// abort ends the benchmark after a run failed with err. Earlier runs are kept; if there are none,
// abort returns err.
func (r *Result) abort(ctx context.Context, err error) (*Result, error) {
	if len(r.Runs) == 0 {
		return nil, err
	}
	r.Interrupted = true
	if ctx.Err() == nil {
		r.InterruptedBy = err.Error()
	}
	return r, nil
}

// report prints the result, writes the HTML report, and returns the command's error.
func (r *Result) report(out, errOut io.Writer, format string, page reportFile) error {
	if format == "csv" { // CSV has no column for the warning
		r.printNotDurable(errOut)
	}
	if err := errors.Join(ignoreEPIPE(r.print(out, format)), page.write(r)); err != nil {
		return fmt.Errorf("failed to write the result: %w", err)
	}
	return r.exitError()
}

// Run holds the parameters and the results of one run.
type Run struct {
	// System is A or B in a comparison.
	System string `json:"system,omitempty"`
	// Round numbers the repetitions of a workload from 1, if --runs repeats it.
	Round       int     `json:"round,omitempty"`
	Clients     int     `json:"clients"`
	Connections int     `json:"connections"`
	Rate        float64 `json:"rate,omitempty"`
	Mix         string  `json:"mix"`
	// REST is true if keys were read and written through the REST API.
	REST         bool   `json:"rest,omitempty"`
	Keys         int    `json:"keys"`
	Distribution string `json:"distribution"`
	ValueMin     int    `json:"value_min_bytes"`
	ValueMax     int    `json:"value_max_bytes"`
	Seed         uint64 `json:"seed"`
	*hammer.Result
	// Processes holds the resource usage of the members and of hammer itself.
	Processes []*Process `json:"processes"`
	// Limit describes whether hammer itself may have been the bottleneck.
	Limit string `json:"limit,omitempty"`
	// NotDurable is a warning about members that did not sync their log.
	NotDurable string `json:"not_durable,omitempty"`
	// Faults lists the injected faults. NoFaults lists those that could not be injected, and why.
	Faults   []Fault  `json:"faults,omitempty"`
	NoFaults []string `json:"no_faults,omitempty"`
	// Elections is the increase of the Raft term during a run with faults, if it could be read.
	Elections *uint64 `json:"elections,omitempty"`
	// Interrupted is true if the load ended early. InterruptedBy gives the reason, unless the user
	// interrupted it.
	Interrupted   bool   `json:"interrupted,omitempty"`
	InterruptedBy string `json:"interrupted_by,omitempty"`
	// Kubernetes is set by --profile kubernetes, and Summary holds its results as text.
	Kubernetes *kubeload.Report `json:"kubernetes,omitempty"`
	Summary    []string         `json:"summary,omitempty"`
	// Verdict is nil without --verify.
	Verdict *checker.Verdict `json:"verdict,omitempty"`

	recoveryErr error // members did not recover from a fault
	exitErr     error // members of a lab exited unexpectedly
	cleanupErr  error // the run's keys could not be deleted
	lastErr     error // of the last request that failed
}

// used returns the mean resource usage of a process after the warm-up. It returns false if the run
// was too short.
func (r *Run) used(p *Process) (Reading, bool) {
	return p.Mean(r.Started, r.Started.Add(r.Elapsed))
}

// shouldKeepLogs reports whether the members' logs are worth keeping after a benchmark that ended
// with err. After an interrupt, they are kept only if a problem had already been found.
func (r *Result) shouldKeepLogs(ctx context.Context, err error) bool {
	if ctx.Err() == nil {
		return err != nil && !errors.As(err, new(*usage.Error))
	}
	away := func(run *Run) bool { return run.recoveryErr != nil || run.exitErr != nil }
	return r != nil && (!r.OK || slices.ContainsFunc(r.Runs, away))
}
