package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// giveUpFlags are the flags of the commands that give up the data of a stopped member.
type giveUpFlags struct {
	output              terminal.OutputFlag
	dataDir, configFile string
	dryRun              bool

	// options follow from the configuration file, and logDir is the member's --wal-dir if known.
	options recovery.Options
	logDir  string
}

func (f *giveUpFlags) add(cmd *cobra.Command) {
	f.output.Add(cmd)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the plan, but change nothing")
	cmd.Flags().StringVar(&f.configFile, "config-file", "",
		"the member's configuration file, for its peer TLS, archive and wal-dir")
	flagcheck.MarkPath(cmd.Flags(), "config-file")
}

// loadConfig reads --config-file, if it is set.
func (f *giveUpFlags) loadConfig() error {
	if f.configFile == "" {
		return nil
	}
	flags, err := config.LoadFlags(config.Serve, []string{"--config-file=" + f.configFile})
	if err != nil {
		return usage.Errorf("%w", err)
	}
	member, err := config.CommandConfig(flags)
	if err == nil {
		f.options, err = recovery.OptionsOf(member)
	}
	if err != nil {
		return flags.Explain(err)
	}
	// With a copy of the data directory, the file names the Raft log of the original.
	if !flags.Given("data-dir") || absolute(f.options.DataDir) == absolute(f.dataDir) {
		f.logDir = f.options.LogDir
	}
	return nil
}

// survey completes a plan with the evidence that kvorum recover uses. It requires loadConfig.
func (f *giveUpFlags) survey(
	ctx context.Context, p *restoreplan.Plan, copies []recovery.Copy,
) error {
	o := f.options
	o.DataDir, o.LogDir = f.dataDir, f.logDir
	return recovery.CheckGivenUp(ctx, o, p, copies)
}

// absolute returns the absolute form of a path, if it is not empty and has one.
func absolute(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil || path == "" {
		return path
	}
	return abs
}

type setAsideCommand struct {
	giveUpFlags
	walDir         string
	all, atRestart bool
}

// setAsideResult is the output of set-aside -o json.
type setAsideResult struct {
	DataDir string `json:"data_dir"`
	// Kept is empty if nothing was moved.
	Kept      string `json:"previous_data,omitempty"`
	AtRestart bool   `json:"at_restart,omitempty"`
	// Clusters is the number of logical clusters whose data stays in place.
	Clusters int               `json:"remaining_clusters"`
	Plan     *restoreplan.Plan `json:"plan,omitempty"`

	// isRedundant is set if other sources are known to have the data that was moved.
	isRedundant bool
}

// NewSetAsideCommand returns "kvorum set-aside".
func NewSetAsideCommand() *cobra.Command {
	c := &setAsideCommand{}
	cmd := &cobra.Command{
		Use:   "set-aside DIRECTORY",
		Short: "Move a member's data aside before a restore or a replacement",
		Long: `Move the data of a stopped member into a subdirectory of its data directory. You can then restore a
backup into the data directory, or start the member to have it join its cluster again. It does not
bootstrap an empty cluster.

Logical clusters stay in place, unless you pass --all. They admit clients on this machine again once
the member is ready. Nothing is deleted, and the command is safe to repeat. To undo it, move the
contents of that subdirectory back. "kvorum recover" also finds the data there.

In a pod, pass --at-restart while the member is running, and then delete the pod. If the container
keeps exiting, use "kubectl debug"; see docs/operations/recovery/kubernetes.md.`,
		Example: `  kvorum set-aside /var/lib/kvorum/data
  kvorum set-aside /var/lib/kvorum/data --all
  kvorum set-aside /data --at-restart`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE:        c.run,
	}
	c.add(cmd)
	f := cmd.Flags()
	f.BoolVar(&c.all, "all", false, "also move the logical clusters, for a restore of all stores")
	f.BoolVar(&c.atRestart, "at-restart", false, "let the member move its data when it next starts")
	f.StringVar(&c.walDir, "wal-dir", "", "the member's --wal-dir, unless --config-file has it")
	flagcheck.MarkPath(f, "wal-dir")
	return cmd
}

func (c *setAsideCommand) run(cmd *cobra.Command, args []string) error {
	c.dataDir = args[0]
	inner := filepath.Join("member", "snap", "kvorum") // has the identity in the nested layout
	if abs, _ := filepath.Abs(c.dataDir); c.dataDir == "" || strings.HasSuffix(abs, inner) {
		return usage.Errorf(
			"set-aside: %q is not a data directory: specify the member's --data-dir",
			c.dataDir)
	}
	do := func() (setAsideResult, error) { return c.move(cmd.Context()) }
	if c.atRestart {
		do = c.request
	}
	result, err := do()
	switch {
	case errors.Is(err, datadir.ErrInUse):
		return usage.Errorf(
			"set-aside: %s is in use: stop the member or, in a pod, pass --at-restart", c.dataDir)
	case errors.Is(err, datadir.ErrForeign):
		return usage.Errorf("set-aside: %s holds no member's data: specify the member's --data-dir",
			c.dataDir)
	case err != nil:
		return cmdutil.HintedError{Err: fmt.Errorf("set-aside: %w", err)} // without client hints
	case c.output.JSON():
		return terminal.PrintJSON(cmd.OutOrStdout(), result)
	case c.dryRun:
		result.Plan.Print(cmd.OutOrStdout())
		return nil
	case result.Kept != "":
		result.Plan.Print(cmd.ErrOrStderr())
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), result)
	return err
}

// request implements --at-restart.
func (c *setAsideCommand) request() (r setAsideResult, err error) {
	if c.all || c.dryRun || c.walDir != "" {
		return r, usage.Errorf("--at-restart excludes --all, --dry-run and --wal-dir")
	}
	if _, err := datadir.ReadIdentity(vfs.Default, c.dataDir); err != nil &&
		!errors.Is(err, datadir.ErrDamaged) {
		return r, err
	}
	copies, err := recovery.Copies(c.dataDir)
	if err != nil {
		return r, err
	}
	r = setAsideResult{DataDir: c.dataDir, AtRestart: true, Clusters: len(copies)}
	return r, restartRequest{SetAside: true}.save(c.dataDir)
}

func (c *setAsideCommand) move(ctx context.Context) (r setAsideResult, err error) {
	copies, err := recovery.Copies(c.dataDir)
	plan := c.plan(copies)
	err = cmp.Or(err, c.loadConfig(), c.checkRoot(plan), checkClustersStopped(c.dataDir))
	if err != nil {
		return r, err
	}
	r.DataDir, r.Plan = c.dataDir, plan
	if !c.atRestart { // a member that is starting prints no plan
		err = c.survey(ctx, r.Plan, copies)
		r.isRedundant = len(r.Plan.Warnings) == 0
	}
	if r.Clusters = len(r.Plan.Names(restoreplan.Keep)); c.dryRun || err != nil {
		return r, err
	}
	if r.Kept, err = datadir.SetAside(vfs.Default, c.dataDir, c.logDir, c.all,
		time.Now()); err != nil {
		return r, fmt.Errorf("%w: correct that, and run the command again", err)
	}
	return r, removeRestartRequest(c.dataDir) // it would apply to the next data
}

func (c *setAsideCommand) plan(copies []recovery.Copy) *restoreplan.Plan {
	p := new(restoreplan.Plan)
	add := func(name, dir string, moves bool) {
		if s := p.Add(name, restoreplan.Keep, ""); moves {
			s.Action = restoreplan.SetAside
			restore.GiveUp(p, s, vfs.Default, dir)
		}
	}
	add(restoreplan.RootName, c.dataDir, datadir.HasMember(vfs.Default, c.dataDir))
	for _, e := range copies {
		add(e.Name, e.Dir, c.all)
	}
	return p
}

// checkClustersStopped rejects a machine whose logical clusters are running. They run even while
// the root's member waits, without its lock.
func checkClustersStopped(dataDir string) error {
	copies, _ := recovery.Copies(dataDir) // planning reports an unreadable directory
	for _, e := range copies {
		if lock, err := datadir.LockToRead(e.Dir); errors.Is(err, datadir.ErrInUse) {
			return usage.Errorf("data directory %s: %w: stop the member first", dataDir, err)
		} else if err == nil {
			_ = lock.Close()
		}
	}
	return nil
}

// checkRoot rejects the directories of other programs, and sets c.logDir to the separate Raft log
// that is moved with the directory. It adds a warning to p if such a log is not moved.
func (c *setAsideCommand) checkRoot(p *restoreplan.Plan) error {
	if migration.HasEtcdData(vfs.Default, c.dataDir) {
		return usage.Errorf("%s holds etcd's data: move its subdirectory member away instead",
			c.dataDir)
	}
	c.logDir = cmp.Or(absolute(c.walDir), c.logDir)
	dir, err := inspect.Open(c.dataDir)
	if errors.Is(err, datadir.ErrForeign) || errors.Is(err, datadir.ErrDamaged) ||
		errors.Is(err, os.ErrNotExist) {
		return c.planOrphanedLog(p) // datadir.SetAside examines a directory without an identity
	} else if err != nil {
		return err
	}
	defer dir.Close()
	if dir.IsHost() {
		return usage.Errorf(
			"%s belongs to an application built on package host: move it away instead", c.dataDir)
	}
	if err := dir.FindLog(c.logDir); err != nil {
		return err
	}
	if err := dir.CheckOneLog(); err != nil {
		return usage.Errorf("%w", err)
	}
	found := dir.Identity.LogDir
	isNamed := absolute(found) == c.logDir
	// Without proof, this may be a copy that names the Raft log of its original.
	needsName := dir.Pairing != datadir.Paired && dir.Pairing != datadir.NoLog
	switch {
	case found == "" && c.walDir != "" && dir.Identity.Disk != "":
		// Before its first start, a restored member may have its log in either place.
		return usage.Errorf("the Raft log is inside %s: omit --wal-dir", c.dataDir)
	case found == "":
	case dir.Pairing.IsForeign():
		p.Warn("the Raft log in %s stays in place, because it belongs to another data directory",
			found)
		found = ""
	case !isNamed && (needsName || c.walDir != ""):
		return usage.Errorf("the Raft log is outside %s: to move it too, pass --wal-dir %s",
			c.dataDir, textutil.ShellWord(found))
	case dir.LacksLogDisk(vfs.Default):
		p.Warn("the Raft log is missing from %s, and has the newest writes: if its disk is only "+
			"not mounted, mount it before you recover or restore", found)
	}
	c.logDir = found
	return nil
}

// planOrphanedLog adds a separate Raft log to p that is moved although the directory is empty. A
// data directory that is not mounted looks the same as a lost one.
func (c *setAsideCommand) planOrphanedLog(p *restoreplan.Plan) error {
	root := p.Stores[0]
	if root.Action != restoreplan.Keep {
		return nil
	}
	orphaned, err := datadir.HasOrphanedLog(vfs.Default, c.dataDir, c.logDir)
	if orphaned {
		root.Action = restoreplan.SetAside
		p.Warn("only the Raft log in %s is moved, because %s has no member's data. If that "+
			"directory is not mounted or has another path, move the log back: its member cannot "+
			"start without it", c.logDir, c.dataDir)
	}
	return err
}

func (r setAsideResult) String() string {
	text := fmt.Sprintf("Moved the data to %s. Keep it until the cluster is healthy and has all "+
		"the data that you need: it may be the newest copy.", r.Kept)
	if r.isRedundant {
		text = fmt.Sprintf("Moved the data to %s; delete it when you no longer need it.", r.Kept)
	}
	if r.AtRestart {
		text = restartAdvice + " It then moves its data aside, and waits to be replaced."
	} else if r.Kept == "" {
		text = fmt.Sprintf("Nothing was moved: %s has no member's data.", r.DataDir)
	}
	if r.Clusters > 0 {
		text += fmt.Sprintf("\nThe data of %s stays in place.",
			textutil.Pluralize(r.Clusters, "logical cluster"))
	}
	return text
}
