package main

import (
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/lab/mutants"
)

// newMutantsCommand returns "kvorum-lab mutants".
func newMutantsCommand() *cobra.Command {
	cmd := cmdutil.NewParentCommand("mutants", "Check that the tests catch deliberate bugs",
		`A mutant is a deliberate bug in the source, with the checks that must catch it. The list
is in lab/mutants/patches. These commands require Go and a clone of the repository, which
they do not modify. See docs/internals/testing.md for details.`,
		`  kvorum-lab mutants list
  kvorum-lab mutants run --checks sim,search witness
  kvorum-lab mutants build stale-reads /tmp/kvorum`,
		newMutantsListCommand(), newMutantsRunCommand(), newMutantsBuildCommand(),
		newMutantsGenerateCommand())
	cmd.Annotations = cmdutil.Traits(cmdutil.StopsItself)
	return cmd
}

func newMutantsListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [REGEXP...]",
		Short:   "List the mutants, or those whose names match",
		Example: "  kvorum-lab mutants list --checks hammer",
	}
	kinds := addChecksFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		selected, err := selectMutants(args, *kinds)
		if err != nil {
			return err
		}
		var t terminal.Table
		t.Add("NAME", "RULE", "CHECKS", "BUG")
		for _, m := range selected {
			var checks []string
			for _, c := range m.Checks {
				checks = append(checks, string(c.Kind))
			}
			t.Add(m.Name, m.Rule, strings.Join(checks, ","), m.Bug)
		}
		t.Print(cmd.OutOrStdout())
		return nil
	}
	return cmd
}

func newMutantsRunCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [REGEXP...]",
		Short: "Run the checks of the mutants, or of those whose names match",
		Long: `Run each check with its mutant, and print one line with the result and the CPU time.
A check that catches its mutant must also pass without it. The command fails if a mutant
survives a check.`,
		Example: `  kvorum-lab mutants run forgotten-vote
  kvorum-lab mutants run --checks sim --from-scratch '^etcd-[0-9]'`,
	}
	var o mutants.Options
	kinds := addChecksFlag(cmd)
	addJobsFlag(cmd, &o.Jobs)
	cmd.Flags().BoolVar(&o.FromScratch, "from-scratch", false,
		"ignore the recorded seeds, and include the rare mutants, which can take an hour each")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		selected, err := selectMutants(args, *kinds)
		if err != nil {
			return err
		}
		w, err := mutants.Open()
		if err != nil {
			return err
		}
		defer w.Close()
		w.OnBuild = func(pkg string) { fmt.Fprintln(cmd.ErrOrStderr(), "building", pkg) }
		return runMutants(cmd, w, selected, o, 100)
	}
	return cmd
}

func newMutantsBuildCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "build NAME FILE",
		Short: "Build kvorum with one mutant",
		Example: `  kvorum-lab mutants build stale-reads /tmp/kvorum
  kvorum-lab mutants build --lab forgotten-vote /tmp/kvorum-lab`,
		Args: cmdutil.ExactArgs("NAME", "FILE"),
	}
	isLab := cmd.Flags().Bool("lab", false,
		"build kvorum-lab instead, to replay a seed with the mutant")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		pkg := mutants.Kvorum
		if *isLab {
			pkg = mutants.KvorumLab
		}
		defer terminal.NewProgress(cmd.ErrOrStderr()).ShowElapsed("building " + pkg)()
		return mutants.Build(cmd.Context(), pkg, args[0], args[1])
	}
	return cmd
}

func newMutantsGenerateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "generate PACKAGE|FILE...",
		Short: "Mutate every operator of some packages, and run their tests",
		Long: `Generate a mutant for each operator, and run the cheapest unit tests that reach it.
Paths are relative to the root of the repository. Many of these mutants do not change the
behavior, so survivors fail the command only with --require.`,
		Example: `  kvorum-lab mutants generate internal/raft/quorum > report
  kvorum-lab mutants generate --retry report --with replica internal/raft/quorum
  kvorum-lab mutants generate --conditions --require 90 internal/lifecycle/decide.go`,
		Args: cobra.MinimumNArgs(1),
	}
	var o mutants.GenerateOptions
	f := cmd.Flags()
	addJobsFlag(cmd, &o.Jobs)
	f.BoolVar(&o.Conditions, "conditions", false, "also force conditions and omit assignments")
	f.StringSliceVar(&o.With, "with", nil, "also run the tests of these comma-separated `packages`")
	f.DurationVar(&o.Budget, "budget", time.Second, "CPU time of the tests for one mutant")
	tests := f.String("tests", "", "run only the tests whose DIRECTORY.NAME matches this `regexp`")
	retry := f.String("retry", "", "skip the mutants that an earlier `report` lists as caught")
	require := f.Int("require", 0, "fail unless this `percentage` of the mutants is caught")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		o.Targets, o.Logf = args, log.New(cmd.ErrOrStderr(), "", 0).Printf
		if o.Tests, err = regexp.Compile(*tests); err != nil {
			return usage.Errorf("invalid --tests: %w", err)
		}
		var report []byte
		if *retry != "" {
			if report, err = os.ReadFile(*retry); err != nil {
				return err
			}
		}
		w, err := mutants.Generate(cmd.Context(), o)
		if err != nil {
			return err
		}
		defer w.Close()
		selected := slices.DeleteFunc(slices.Clone(w.Mutants), func(m mutants.Mutant) bool {
			caught := fmt.Sprintf(resultFormat, mutants.Caught, m.Name)
			return strings.Contains(string(report), caught)
		})
		return runMutants(cmd, w, selected, mutants.Options{Jobs: o.Jobs}, *require)
	}
	return cmd
}

func addChecksFlag(cmd *cobra.Command) *[]string {
	return cmd.Flags().StringSlice("checks", nil,
		fmt.Sprintf("only these comma-separated `kinds` of checks, among %v", mutants.Kinds))
}

func addJobsFlag(cmd *cobra.Command, jobs *int) {
	cmd.Flags().IntVar(jobs, "jobs", runtime.NumCPU(), "number of checks that run at the same time")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *jobs < 1 {
			return usage.Errorf("invalid --jobs %d: must be at least 1", *jobs)
		}
		return nil
	}
}

// selectMutants returns the listed mutants that match one of the patterns, with their checks of the
// given kinds. An empty argument selects all.
func selectMutants(patterns, kinds []string) (selected []mutants.Mutant, err error) {
	for _, kind := range kinds {
		if !slices.Contains(mutants.Kinds, mutants.Kind(kind)) {
			return nil, usage.Errorf("unknown check %q: expected one of %v", kind, mutants.Kinds)
		}
	}
	names, err := regexp.Compile(strings.Join(patterns, "|"))
	if err != nil {
		return nil, usage.Errorf("invalid pattern: %w", err)
	}
	all, err := mutants.List()
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		m.Checks = slices.DeleteFunc(m.Checks, func(c mutants.Check) bool {
			return len(kinds) > 0 && !slices.Contains(kinds, string(c.Kind))
		})
		if len(m.Checks) > 0 && names.MatchString(m.Name) {
			selected = append(selected, m)
		}
	}
	// A mutant that was renamed must not drop out of a suite unnoticed.
	for _, pattern := range patterns {
		if !slices.ContainsFunc(selected, func(m mutants.Mutant) bool {
			matches, _ := regexp.MatchString(pattern, m.Name) // invalid matches nothing
			return matches
		}) {
			return nil, usage.Errorf(`no mutant matches %q: see "kvorum-lab mutants list"`, pattern)
		}
	}
	return selected, nil
}

// resultFormat starts the line of a result, with its status and the name of the mutant.
const resultFormat = "%-9s %-32s "

// runMutants prints the result of each check. It fails if less than the required percentage of the
// checks catch their mutant, or if a check is invalid.
func runMutants(
	cmd *cobra.Command, w *mutants.Workspace, selected []mutants.Mutant, o mutants.Options,
	require int,
) error {
	out, counts := cmd.OutOrStdout(), map[mutants.Status]int{}
	total, done := 0, 0
	for _, m := range selected {
		total += len(m.Checks)
	}
	if err := w.Run(cmd.Context(), selected, o, func(r mutants.Result) {
		counts[r.Status]++
		done++
		if r.Status == mutants.Caught {
			r.Detail = fmt.Sprintf("%.120s", r.Detail)
		}
		fmt.Fprintf(out, "%4d/%d "+resultFormat+"%-6s %5.1fs  %s\n", done, total, r.Status,
			r.Mutant, r.Kind, r.CPU.Seconds(), r.Detail)
	}); err != nil {
		return err
	}
	caught, ran := counts[mutants.Caught], total-counts[mutants.Skipped]
	fmt.Fprintf(out, "%d of %d checks caught their mutant; %d skipped\n", caught, ran, total-ran)
	invalid := counts[mutants.Invalid]
	if 100*caught < require*ran || invalid > 0 {
		return fmt.Errorf("%d checks missed their mutant and %d are invalid, but %d%% must catch "+
			"it: see the lines above", ran-caught-invalid, invalid, require)
	}
	return nil
}
