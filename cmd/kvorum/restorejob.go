package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/recovery"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// restoreGC is the GOGC value during a restore. A low value limits the garbage, which for a 10 GB
// database is several hundred MB that the machine may need for other work.
const restoreGC = 50

// restoreRun is what restore, import and recover have in common: one restore.Job and its output.
type restoreRun struct {
	output            terminal.OutputFlag
	dryRun, rehearsal bool

	cmd *cobra.Command
	cfg server.Config
	job *restore.Job
	bar *terminal.Progress
	// shown is the number of the plan's warnings that have been printed.
	shown int
}

func (r *restoreRun) addFlags(cmd *cobra.Command) {
	r.output.Add(cmd)
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "print the plan, but change nothing")
	cmd.Flags().BoolVar(&r.rehearsal, "rehearsal", false,
		"create a test cluster that never uses an archive or a witness, whatever its flags")
}

// begin prepares a job for a member, and limits the memory of the process until end is called.
func (r *restoreRun) begin(
	cmd *cobra.Command, flags *config.Config, cfg server.Config,
) (end func()) {
	r.cmd, r.cfg, r.bar = cmd, cfg, terminal.NewProgress(cmd.ErrOrStderr())
	r.job = &restore.Job{Plan: restore.NewPlan()}
	r.job.Plan.Rehearsal = r.rehearsal
	r.cfg.Store.Fatal = func(err error) { // exits, because the caller may hold locks
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: %v: check the disk that holds %s, then run the "+
			"command again\n", err, cfg.DataDir)
		os.Exit(1)
	}
	r.cfg.MemoryBudgetBytes = daemon.MemoryBudget(flags, cfg.MaxRequestBytes)
	limit, percent := debug.SetMemoryLimit(-1), debug.SetGCPercent(restoreGC)
	if _, isSet := os.LookupEnv("GOGC"); isSet {
		debug.SetGCPercent(percent)
	}
	if usable := r.cfg.MemoryLimits().UsableBytes; usable > 0 {
		debug.SetMemoryLimit(min(limit, usable))
	}
	return func() {
		r.bar.End()
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	}
}

func (r *restoreRun) clusters(all bool) recovery.Clusters {
	return recovery.Clusters{Job: r.job, Member: r.cfg, All: all, Show: r.bar.Show}
}

// planOutput returns the stream for the plan of a command whose result scripts parse.
func (r *restoreRun) planOutput() io.Writer {
	if r.dryRun && !r.output.JSON() {
		return r.cmd.OutOrStdout()
	}
	return r.cmd.ErrOrStderr()
}

func (r *restoreRun) printPlan(out io.Writer) {
	r.bar.End()
	r.job.Plan.Print(out)
	r.shown = len(r.job.Plan.Warnings)
}

// approveFence prints the plan of a new cluster, and prompts on a terminal if that would fence one
// that may be running. former is that cluster's ID, and lastWrite the end of its archive.
func (r *restoreRun) approveFence(target restore.Member, former uint64, lastWrite time.Time) error {
	fences, age := r.job.Fencing != nil, time.Since(lastWrite).Round(time.Second)
	if fences && len(target.Members) > 1 && former == target.Identity().Cluster {
		return usage.Errorf("the new cluster would have the ID of the one that it fences: choose " +
			"a new --initial-cluster-token or, if the other members have already been restored " +
			"from an archive and started, pass the --at that their restore printed")
	}
	mayRun := fences && age < maxArchiveIdle
	if mayRun {
		r.job.Plan.Warn("the old cluster wrote to the archive %v ago. If it is still running, "+
			"--fence ends its backup", age)
	}
	r.printPlan(r.planOutput())
	in, isFile := r.cmd.InOrStdin().(*os.File)
	if mayRun && !r.dryRun && isFile && terminal.Is(in) && terminal.Is(r.cmd.ErrOrStderr()) {
		if err := confirm(r.cmd, false, "Make sure that the old cluster is stopped."); err != nil {
			return datadir.Declined{Err: err}
		}
	}
	return nil
}

// printWarnings prints the warnings that arose after the plan was printed.
func (r *restoreRun) printWarnings(out io.Writer) {
	r.bar.End()
	for _, warning := range r.job.Plan.Warnings[r.shown:] {
		fmt.Fprintln(out, "WARNING: "+warning)
	}
	r.shown = len(r.job.Plan.Warnings)
}

// create runs the job for a new data directory. A dry run uses a temporary one instead.
func (r *restoreRun) create(target restore.Member) error {
	defer r.bar.End()
	ctx := r.cmd.Context()
	if !r.dryRun {
		r.cmd.PostRun = ownershipNotice(target.DataDir)
		err := target.Create(ctx, r.job)
		switch {
		case errors.Is(err, datadir.ErrExists):
			return usage.Errorf("%w", err)
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("interrupted: run the command again; until then, no member "+
				"bootstraps a cluster in %s", target.DataDir)
		}
		return err
	}
	dir, err := os.MkdirTemp("", "kvorum-dry-run-")
	if err != nil {
		return fmt.Errorf("%w: set TMPDIR to a directory with space for the database", err)
	}
	target.Store.Dir = datadir.StatePath(target.Store.FS, dir)
	return errors.Join(r.job.DryRun(ctx, target.Store), os.RemoveAll(dir))
}

// report prints the result of restore or import, and fails if a requested store is missing.
func (r *restoreRun) report(result any, summary string) error {
	r.printWarnings(r.cmd.ErrOrStderr())
	out, plan := r.cmd.OutOrStdout(), r.job.Plan
	if r.output.JSON() {
		return cmp.Or(terminal.PrintJSON(out, result), plan.Err())
	}
	if n := len(plan.Names(restore.Restore)); n > 0 {
		summary += fmt.Sprintf("restored %s\n", textutil.Pluralize(n, "logical cluster"))
	}
	if !r.dryRun {
		fmt.Fprint(out, summary)
	}
	return plan.Err()
}
