package runner

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// defaultPairs and maxPairs are the default and the maximum number of runs per system.
	defaultPairs, maxPairs = 3, 100
	// cpuUnit is the number of requests for which the members' CPU time is reported.
	cpuUnit = 1000
)

// CompareFlags holds the flags of "kvorum hammer compare", which takes the endpoints as arguments.
type CompareFlags struct {
	Flags
	pairs int
}

// Add registers the flags.
func (f *CompareFlags) Add(cmd *cobra.Command) {
	f.cmd, f.rounds = cmd, 1 // in compare, --runs sets f.pairs instead of f.rounds
	f.AddSecurity(cmd)
	f.addTimeout(cmd.Flags())
	f.addKeep(cmd.Flags())
	cmd.Flags().IntVar(&f.pairs, "runs", defaultPairs, "number of runs for each of the two systems")
	f.addLoad(cmd.Flags())
}

// Comparison compares two systems under the same workload.
type Comparison struct {
	// Systems holds the endpoints of A and B, as specified on the command line.
	Systems [2]string `json:"systems"`
	Ratios  []Ratio   `json:"ratios"`
}

// Ratio compares one metric. A and B are the medians over all runs, each with its minimum and
// maximum. Median, Least and Most summarize the ratio B/A over the pairs of runs.
type Ratio struct {
	Figure string  `json:"figure"`
	A      float64 `json:"a"`
	ALeast float64 `json:"a_least"`
	AMost  float64 `json:"a_most"`
	B      float64 `json:"b"`
	BLeast float64 `json:"b_least"`
	BMost  float64 `json:"b_most"`
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

// Run measures the systems alternately (A B, B A, and so on), so that changing conditions on the
// machine affect both equally.
func (f *CompareFlags) Run(
	ctx context.Context, version string, systems []string, out, errOut io.Writer,
) error {
	steps, err := f.steps()
	switch {
	case err != nil:
		return err
	case len(steps) > 1:
		return usage.Errorf("compare does not support sweeps: pass a single value to each of " +
			"--clients, --rate and --value-size")
	case f.pairs < 1 || f.pairs > maxPairs:
		return usage.Errorf("--runs %d: expected 1 to %d", f.pairs, maxPairs)
	}
	page, err := f.openReport()
	if err != nil {
		return err
	}
	defer procgroup.CatchBrokenPipe()()
	progress := terminal.NewProgress(errOut)
	defer progress.End()
	res := &Result{
		OK: true, Machine: thisMachine(version), Command: f.reproCommand(steps[0].work.Seed,
			systems...),
		Comparison: &Comparison{Systems: [2]string(systems)},
	}
	var both [2]target
	for i, text := range systems {
		both[i] = target{
			endpoints: netutil.SplitAddress(text), flags: &f.Flags, progress: progress,
			before: &space{},
		}
		members, err := both[i].members(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
		res.Members = append(res.Members, members...)
		if err := both[i].checkQuota(ctx, slices.Repeat(steps, f.pairs), errOut); err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
	}
	progress.End()
	if same := sameCluster(res.Members); same != "" {
		fmt.Fprintf(errOut, "A and B belong to the same cluster (%s), so this compares its "+
			"members, not two systems.\n", same)
	}
	if res, err = f.alternate(ctx, both, steps[0], res); err != nil {
		return err
	}
	progress.End()
	err = res.report(out, errOut, f.output, page)
	for _, s := range both {
		s.reportGrowth(ctx, errOut)
	}
	return err
}

// sameCluster returns the cluster ID shared by all members that responded, or "" if they belong to
// different clusters.
func sameCluster(members []Member) (id string) {
	for _, m := range members {
		if m.Cluster != "" && id != "" && m.Cluster != id {
			return ""
		}
		id = cmp.Or(m.Cluster, id)
	}
	return id
}

// alternate performs the runs until all are done or one is interrupted, and compares them.
func (f *CompareFlags) alternate(
	ctx context.Context, both [2]target, st step, res *Result,
) (*Result, error) {
	var runs [2][]*Run
	for n := range 2 * f.pairs {
		which := (n + n/2) % 2 // 0 1 1 0 0 1 1 0
		s, name := both[which], "AB"[which:which+1]
		s.name = fmt.Sprintf("run %d of %d, %s: ", n+1, 2*f.pairs, name)
		run, err := s.run(ctx, st)
		if err != nil {
			if res, err = res.abort(ctx, fmt.Errorf("%s%w", s.name, err)); err != nil {
				return nil, err
			}
			break
		}
		run.System = name
		if res.add(run); run.Interrupted {
			break // an incomplete run is not compared
		}
		runs[which] = append(runs[which], run)
	}
	res.Comparison.Ratios = compare(runs)
	return res, nil
}

// comparedMetrics lists the metrics of a comparison. The names appear in the JSON output.
var comparedMetrics = []struct {
	name string
	of   func(*Run) float64
}{
	{"requests a second", throughput}, {"p50, ms", p50}, {"p99, ms", p99},
	{"p99.9, ms", func(r *Run) float64 { return millis(r.All.Latency.P999) }},
	{"members' CPU for 1000 requests, ms", memberCPU},
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }

// memberCPU returns the members' CPU time in milliseconds per cpuUnit requests. It returns 0 if any
// member did not report its usage, or if the run was too short.
func memberCPU(r *Run) float64 {
	if r.All.Throughput == 0 {
		return 0
	}
	cpu := 0.0
	for _, p := range r.Processes[:len(r.Processes)-1] {
		mean, ok := r.used(p)
		if !ok {
			return 0
		}
		cpu += mean.CPU
	}
	return cpu * 1e3 / r.All.Throughput * cpuUnit
}

// compare computes the ratios from the complete pairs of runs.
func compare(runs [2][]*Run) []Ratio {
	ratios := []Ratio{}
	for _, f := range comparedMetrics {
		var a, b, ratio []float64
		for i := range min(len(runs[0]), len(runs[1])) {
			a, b = append(a, f.of(runs[0][i])), append(b, f.of(runs[1][i]))
			if a[i] > 0 && b[i] > 0 {
				ratio = append(ratio, b[i]/a[i])
			}
		}
		if len(ratio) > 0 {
			ratios = append(ratios, Ratio{
				Figure: f.name,
				Median: median(ratio), Least: slices.Min(ratio), Most: slices.Max(ratio),
				A: median(a), ALeast: slices.Min(a), AMost: slices.Max(a),
				B: median(b), BLeast: slices.Min(b), BMost: slices.Max(b),
			})
		}
	}
	return ratios
}

func median(of []float64) float64 {
	of = slices.Sorted(slices.Values(of))
	return (of[len(of)/2] + of[(len(of)-1)/2]) / 2
}

func (c *Comparison) print(out io.Writer) {
	fmt.Fprintf(out, "A is %s\nB is %s\n\n", c.Systems[0], c.Systems[1])
	t := terminal.Table{}
	t.Add("", "A", "B", "B/A", "FROM", "TO")
	digits := func(f float64) string { return strconv.FormatFloat(f, 'f', 2, 64) }
	for _, r := range c.Ratios {
		t.Add(r.Figure, digits(r.A), digits(r.B), digits(r.Median), digits(r.Least), digits(r.Most))
	}
	t.Print(out)
	fmt.Fprintln(out, "\n"+
		"Values are medians. B/A is computed for each pair of adjacent runs; FROM and TO are its "+
		"minimum and maximum.\n"+
		"If that range includes 1, the runs show no difference.")
}
