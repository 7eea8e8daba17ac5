package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// restoreGC is the GOGC value during a restore. A low value limits the garbage, which for a 10 GB
// database is several hundred MB that the machine may need for other work.
const restoreGC = 50

// RestoreRun is what restore, import and recover have in common: one restore.Job and its output.
type RestoreRun struct {
	Output            terminal.OutputFlag
	DryRun, Rehearsal bool
	// Yes skips the confirmation.
	Yes bool
	AcceptedRisks

	Cmd *cobra.Command
	Cfg member.Config
	Job *restore.Job
	Bar *terminal.Progress
	// flags are those from which Cfg was derived.
	flags *config.Config
	// shown is the number of the plan's warnings that have been printed.
	shown int
}

// AcceptedRisks are the flags that turn a safeguard of a restore off.
type AcceptedRisks struct {
	// ReviveAccess is restore.Job.ReviveAccess, and AllowUnfenced that field of restore.Fencing.
	ReviveAccess  bool `json:"reviveAccess"`
	AllowUnfenced bool `json:"allowUnfenced"`
}

// AddFlags defines the flags that every kind of restore has on cmd.
func (r *RestoreRun) AddFlags(cmd *cobra.Command) {
	r.Output.Add(cmd)
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "print the plan, but change nothing")
	cmd.Flags().BoolVar(&r.Rehearsal, "rehearsal", false,
		"create a test cluster that never uses an archive or a witness, whatever its flags")
	cmd.Flags().BoolVar(&r.Yes, "yes", false,
		"skip the confirmation prompt, which fails without a terminal")
	cmd.Flags().BoolVar(&r.AllowUnfenced, "allow-unfenced", false,
		"continue if a fence fails, although former members could then form a second cluster")
	cmdutil.AddReviveAccessFlag(cmd, &r.ReviveAccess)
}

// Begin prepares a job for a member, and limits the memory of the process until end is called.
func (r *RestoreRun) Begin(
	cmd *cobra.Command, flags *config.Config, cfg member.Config,
) (end func()) {
	r.Cmd, r.Cfg, r.Bar = cmd, cfg, terminal.NewProgress(cmd.ErrOrStderr())
	r.flags, r.Job = flags, &restore.Job{Plan: restoreplan.New(), ReviveAccess: r.ReviveAccess}
	r.Job.Plan.Rehearsal = r.Rehearsal
	r.Job.CompareWithKept(vfs.Default, cfg.DataDir)
	r.Cfg.Store.Fatal = func(err error) { // exits, because the caller may hold locks
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: %v: check the disk that holds %s, then run the "+
			"command again\n", err, cfg.DataDir)
		os.Exit(1)
	}
	r.Cfg.MemoryBudgetBytes = daemon.MemoryBudget(flags, cfg.MaxRequestBytes)
	limit, percent := debug.SetMemoryLimit(-1), debug.SetGCPercent(restoreGC)
	if _, isSet := os.LookupEnv("GOGC"); isSet {
		debug.SetGCPercent(percent)
	}
	if usable := r.Cfg.MemoryLimits().UsableBytes; usable > 0 {
		debug.SetMemoryLimit(min(limit, usable))
	}
	return func() {
		r.Bar.End()
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	}
}

// Clusters returns the planner that adds the logical clusters to the job. all is the value of
// --all. It must be called after Begin.
func (r *RestoreRun) Clusters(all bool) recovery.Clusters {
	return recovery.Clusters{Job: r.Job, Member: r.Cfg, All: all, DryRun: r.DryRun,
		Show: r.Bar.Show}
}

// planOutput returns the stream for the plan of a command whose result scripts parse.
func (r *RestoreRun) planOutput() io.Writer {
	if r.DryRun && !r.Output.JSON() {
		return r.Cmd.OutOrStdout()
	}
	return r.Cmd.ErrOrStderr()
}

// PrintPlan ends the progress bar, prints the job's plan, and records its warnings as shown.
func (r *RestoreRun) PrintPlan(out io.Writer) {
	r.Bar.End()
	r.Job.Plan.Print(out)
	r.shown = len(r.Job.Plan.Warnings)
}

// repeatsRevisions reports whether a default jump ends below the data that was set aside. That
// happens only with peers, because a member without them takes its own disk into account.
func (r *RestoreRun) repeatsRevisions(l *restore.Loaded) bool {
	isDefault := !r.Job.Revisions.Exact && !r.Rehearsal
	return isDefault && r.Job.Plan.Stores[0].NextRevision <= l.Reached
}

// approveFence prints the plan of a new cluster, and has it confirmed if that would fence one that
// may be running. former is that cluster's ID, and lastWrite the end of its archive.
func (r *RestoreRun) approveFence(target restore.Member, former uint64, lastWrite time.Time) error {
	fences, age := r.Job.Fencing != nil, time.Since(lastWrite).Round(time.Second)
	if fences && len(target.Members) > 1 && former == target.Identity().Cluster {
		return usage.Errorf("the new cluster would have the ID of the one that it fences: choose " +
			"a new --initial-cluster-token or, if the other members have already been restored " +
			"from an archive and started, pass the --at that their restore printed")
	}
	mayRun := fences && age < maxArchiveIdle
	if mayRun {
		r.Job.Plan.Warn("the old cluster wrote to the archive %v ago. If it is still running, "+
			"--fence ends its backup", age)
	}
	r.PrintPlan(r.planOutput())
	if !mayRun || r.DryRun {
		return nil
	}
	return cmdutil.Confirm(r.Cmd, r.Yes, "Make sure that the old cluster is stopped.")
}

// PrintWarnings prints the warnings that arose after the plan was printed.
func (r *RestoreRun) PrintWarnings(out io.Writer) {
	r.Bar.End()
	for _, warning := range r.Job.Plan.Warnings[r.shown:] {
		fmt.Fprintln(out, "WARNING: "+warning)
	}
	r.shown = len(r.Job.Plan.Warnings)
}

// checkSecretsInReview makes the job check the member's secrets, once it has read the backup.
func (r *RestoreRun) checkSecretsInReview() {
	review := r.Job.Review
	r.Job.Review = func(l *restore.Loaded) error {
		plan := r.Job.Plan
		archives := r.Cfg.Archive != nil && !plan.Rehearsal
		err := r.flags.CheckSecretsOfRestore(plan.Stores[0].Contents.Auth, archives)
		if err != nil {
			return err
		}
		return review(l)
	}
}

// Create runs the job for a new data directory. A dry run uses a temporary one instead.
func (r *RestoreRun) Create(target restore.Member) error {
	defer r.Bar.End()
	if target.DataDir != "" { // otherwise it is the dry run of a member that has data
		r.checkSecretsInReview()
	}
	ctx := r.Cmd.Context()
	if err := r.checkLogDir(target.DataDir); err != nil {
		return err
	}
	if !r.DryRun {
		r.Cmd.PostRun = ownershipNotice(target.DataDir)
		err := target.Create(ctx, r.Job)
		switch {
		case errors.Is(err, datadir.ErrExists):
			return usage.Errorf("%w", err)
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("interrupted: run the command again; until then, no member "+
				"bootstraps a cluster in %s", target.DataDir)
		case err != nil:
			return err
		}
		// The restore has taken effect, so an error would ask for a repetition that must fail.
		if err := datadir.MoveLog(vfs.Default, target.DataDir, r.Cfg.LogDir); err != nil {
			r.Job.Plan.Warn("failed to move the Raft log to --wal-dir: %v: correct that, and the "+
				"member moves the log when it starts", err)
		}
		return nil
	}
	dir, err := os.MkdirTemp("", "kvorum-dry-run-")
	if err != nil {
		return fmt.Errorf("%w: set TMPDIR to a directory with space for the database", err)
	}
	r.Job.HasPeers = len(target.Members) > 1
	target.Store.Dir = datadir.StatePath(target.Store.FS, dir)
	return errors.Join(r.Job.DryRun(ctx, target.Store), os.RemoveAll(dir))
}

// checkLogDir returns an error if --wal-dir cannot take the Raft log of a new member in dataDir.
func (r *RestoreRun) checkLogDir(dataDir string) error {
	fs, logDir := vfs.Default, r.Cfg.LogDir
	if logDir == "" || dataDir == "" {
		return nil
	}
	// The log of an occupied directory is no obstacle of its own, and set-aside moves both.
	if errors.Is(datadir.CheckNew(fs, dataDir), datadir.ErrExists) {
		return nil
	}
	if err := datadir.CheckLogUnused(fs, dataDir, logDir); err != nil || r.DryRun {
		return err
	}
	logPath := datadir.Identity{LogDir: logDir}.LogPath(fs, dataDir)
	if err := datadir.CheckCreate(fs, logPath); err != nil {
		return fmt.Errorf("--wal-dir %s: %w", logDir, err)
	}
	return nil
}

// report prints the result of restore or import, and fails if a requested store is missing.
func (r *RestoreRun) report(result any, summary string) error {
	r.PrintWarnings(r.Cmd.ErrOrStderr())
	out, plan := r.Cmd.OutOrStdout(), r.Job.Plan
	if r.Output.JSON() {
		return cmp.Or(terminal.PrintJSON(out, result), plan.Err())
	}
	if n := len(plan.Names(restoreplan.Restore)); n > 0 {
		summary += fmt.Sprintf("restored %s\n", textutil.Pluralize(n, "logical cluster"))
	}
	// The plan was printed before the backups of the logical clusters were read.
	for _, s := range plan.Stores[1:] {
		if s.Action == restoreplan.Restore && s.AccessSource != "" {
			summary += fmt.Sprintf("%s keeps its latest users and roles, from %s\n", s.Name,
				s.AccessSource)
		}
	}
	if !r.DryRun {
		fmt.Fprint(out, summary)
	}
	return plan.Err()
}
