package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/lab/sim"
)

type simCommand struct {
	options sim.Options
	verbose bool
	worker  bool
	output  terminal.OutputFlag
}

// newSimCommand returns "kvorum-lab sim".
func newSimCommand() *cobra.Command {
	c := &simCommand{}
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Test replication with deterministic fault simulation",
		Long: `Run whole clusters with simulated clocks, network and disks. Each run is determined entirely by its
seed. The simulator checks that no acknowledged write is lost, that every read is correct, that the
members agree, and that the cluster makes progress once all faults are healed.

For a failing seed, the output includes a command that reproduces the run exactly. See
docs/internals/simulator.md for details.`,
		Example: `  kvorum-lab sim --count 2000
  kvorum-lab sim --seed 17 --count 1 -v
  kvorum-lab sim --count 100 --scenario votes`,
		Annotations: cmdutil.Traits(cmdutil.StopsItself),
		Args:        cmdutil.ExactArgs(),
		RunE:        c.run,
	}
	f := cmd.Flags()
	f.Uint64Var(&c.options.Seed, "seed", 1, "first seed")
	f.IntVar(&c.options.Count, "count", 1000, "number of seeds to run")
	f.IntVar(&c.options.Members, "members", 0,
		"number of members per cluster (0: the seed selects 1 to 5); a replay requires the "+
			"same value")
	f.StringVar(&c.options.Store, "store", "",
		`state machine: "real" or "memory" (empty: the seed selects one); a replay requires the same value`)
	f.BoolVar(&c.options.Witness, "witness", false,
		"run only clusters with a witness (default: one seed in five); a replay requires the "+
			"same value")
	f.StringVar(&c.options.Scenario, "scenario", "",
		"concentrate on one part of the protocol: "+strings.Join(sim.Scenarios(), ", ")+
			"; a replay requires the same value")
	f.BoolVar(&c.options.VerifyReplay, "verify-replay", false,
		"run each seed twice and check that both runs are identical")
	f.BoolVar(&c.options.KeepGoing, "keep-going", false, "continue after the first failure")
	f.IntVar(&c.options.Workers, "workers", runtime.NumCPU(), "number of worker processes")
	f.BoolVarP(&c.verbose, "verbose", "v", false,
		"print every event with its simulated time")
	f.BoolVar(&c.worker, "worker", false,
		"run as a worker process of sim, reading jobs from standard input")
	_ = f.MarkHidden("worker")
	c.output.Add(cmd)
	return cmd
}

func (c *simCommand) run(cmd *cobra.Command, _ []string) error {
	out := cmd.OutOrStdout()
	if c.worker {
		return sim.Worker(cmd.InOrStdin(), out)
	}
	if err := c.options.Validate(); err != nil {
		return usage.Errorf("sim: %w", err)
	}
	if c.verbose {
		c.options.Verbose = out
	}
	if self, err := os.Executable(); err == nil {
		c.options.Worker = []string{self, "sim", "--worker"}
	}
	start := time.Now()
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	if !c.verbose {
		c.options.Progress = func(done int, _ sim.RunResult) {
			progress.Show("%d of %d seeds, %.0f per minute", done, c.options.Count,
				float64(done)/time.Since(start).Minutes())
		}
	}
	report, err := sim.Run(cmd.Context(), c.options)
	progress.End()
	if err != nil {
		return fmt.Errorf("simulate: %w", err)
	}
	ran := simSummary{
		Options: c.options, Report: report, Took: time.Since(start),
		Commit: sourceCommit(cmd.Context()),
	}
	if err := ran.Print(out, c.output.JSON()); err != nil {
		return err
	}
	switch {
	case !report.OK():
		return cmdutil.ReportedError{}
	case cmd.Context().Err() != nil:
		return fmt.Errorf("interrupted after %d of %d seeds", report.Runs, c.options.Count)
	}
	return nil
}

// sourceCommit returns the commit from which the program was built. It uses the build information
// or, under go run, which omits that information, the checked-out commit. Other builds do not
// consult git, because the working directory may be an unrelated repository.
func sourceCommit(ctx context.Context) string {
	if v := buildinfo.Read(); v.Commit != "" {
		return v.Commit
	}
	if self, err := os.Executable(); err != nil || !strings.Contains(self, "go-build") {
		return "unknown"
	}
	head, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty", "--abbrev=40",
		"--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(head))
}
