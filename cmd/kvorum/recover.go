package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/recovery"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// recoverFlags are the flags of kvorum serve that the help of kvorum recover lists. The command
// accepts all of them.
var recoverFlags = map[string]bool{
	"config-file": true, "data-dir": true, "archive": true, "archive-key": true,
}

func newRecoverCommand() *cobra.Command {
	c := &recoverCommand{}
	cmd := &cobra.Command{
		Use:   "recover [FLAGS OF KVORUM SERVE]",
		Short: "Recover a cluster from loss of quorum",
		Long: `Recover a cluster that has permanently lost a majority of its members. If the lost members can be
started with their data, do that instead: the cluster then resumes without data loss.

Stop one surviving member, and run this command on its machine with the flags or the configuration
file of "kvorum serve". Leave the other survivors running. The command inspects the data directory,
the other members, the witness and the archive, and reports which has the newest data and what may
be lost.

After your confirmation, the member becomes a single-member cluster with the newest data, and its
previous data is kept in a subdirectory. The revision increases by 1000000000, so revisions and
fencing tokens never go back, and watching clients read their keys again. Start the member as
usual, or with --start, and add the other members with --join. A witness is fenced, so that the
former members cannot form a quorum with it. If the witness shows that another member has already
been recovered, the command fails: join that member's cluster instead.

If no data directory survives, run the command with an empty one to restore the archive.`,
		Example: `  kvorum recover --config-file /etc/kvorum/kvorum.yaml --dry-run
  kvorum recover --config-file /etc/kvorum/kvorum.yaml
  kvorum recover --data-dir /var/lib/kvorum/data --survivor /mnt/disk-of-b --archive /mnt/backup`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageErrorf("recover accepts no arguments: use --data-dir %s",
					shellWord(args[0]))
			}
			return nil
		},
		RunE: c.run,
	}
	f := cmd.Flags()
	c.output.Add(cmd)
	f.BoolVar(&c.dryRun, "dry-run", false, "inspect and report, but change nothing")
	f.BoolVar(&c.yes, "yes", false, "skip the confirmation prompt; required without a terminal")
	f.BoolVar(&c.start, "start", false, "run the member in the foreground after the recovery")
	f.StringVar(&c.from, "from", "",
		"use this source even if it is not the newest: a member name, a directory, or \"archive\"")
	f.BoolVar(&c.ignoreFence, "ignore-fence", false,
		"recover although the witness shows an earlier recovery, whose cluster must stay down")
	f.StringArrayVar(&c.survivors, "survivor", nil,
		"data directory of another stopped member to inspect; can be repeated")
	for _, flag := range config.Flags() {
		if flag.Name == "help" {
			continue
		}
		added := f.VarPF(&memberFlag{flag.Name, &c.args}, flag.Name, "", flag.Help)
		if added.Hidden = !recoverFlags[flag.Name]; flag.Kind == config.Bool {
			added.NoOptDefVal = "true"
		}
	}
	return cmd
}

// memberFlag is a pflag.Value that collects a flag of kvorum serve for package config.
type memberFlag struct {
	name string
	args *[]string
}

var _ pflag.Value = (*memberFlag)(nil)

func (*memberFlag) String() string { return "" }
func (*memberFlag) Type() string   { return "string" }

func (f *memberFlag) Set(value string) error {
	*f.args = append(*f.args, "--"+f.name+"="+value)
	return nil
}

type recoverCommand struct {
	output             terminal.OutputFlag
	dryRun, yes, start bool
	ignoreFence        bool
	from               string
	survivors, args    []string
}

// recoverResult is the output of recover -o json.
type recoverResult struct {
	*recovery.Survey
	From        string   `json:"from,omitempty"`
	Losses      []string `json:"possible_losses,omitempty"`
	Revision    int64    `json:"revision,omitempty"`
	NewRevision int64    `json:"new_revision,omitempty"`
	Keys        int      `json:"total_key,omitempty"`
	Kept        string   `json:"previous_data,omitempty"`
	// WitnessFenced is set if the cluster had a witness and it no longer votes.
	WitnessFenced bool     `json:"witness_fenced,omitempty"`
	Warnings      []string `json:"warnings,omitempty"`
}

func (c *recoverCommand) run(cmd *cobra.Command, _ []string) error {
	if c.dryRun && c.start {
		return usageErrorf("recover: --dry-run and --start are mutually exclusive")
	}
	flags, err := loadFlags(config.Serve, c.args)
	if err != nil {
		return usageErrorf("recover: %w", err)
	}
	member, err := config.NodeConfig(flags)
	if err != nil {
		return flags.Explain(err)
	}
	state := datadir.StatePath(vfs.Default, member.Server.DataDir)
	if _, err := os.Stat(state); c.start && err == nil && os.Geteuid() == 0 && !ownedByRoot(state) {
		return usageErrorf("recover: --start would run the member as root and create files that "+
			"the owner of %s cannot use: omit --start, or run the command as that user", state)
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		out = cmd.ErrOrStderr() // the user still has to see what to confirm
	}
	result, err := c.recover(cmd, out, member)
	if c.output.JSON() && result.Survey != nil {
		if err := terminal.PrintJSON(cmd.OutOrStdout(), result); err != nil {
			return err
		}
	}
	if err != nil {
		return hintedError{error: fmt.Errorf("recover: %w", err)} // client hints do not apply
	}
	if !c.start {
		return nil
	}
	if member, err = config.NodeConfig(flags); err != nil { // the data directory has changed
		return flags.Explain(err)
	}
	return runMember(cmd, flags, member)
}

func (c *recoverCommand) recover(
	cmd *cobra.Command, out io.Writer, member *node.Config,
) (result recoverResult, err error) {
	cfg := member.Server
	o := recovery.Options{
		Name: cfg.Name, DataDir: cfg.DataDir, Survivors: c.survivors, Members: cfg.InitialCluster,
		Witness: cfg.Witness, IgnoreFence: c.ignoreFence,
	}
	if o.Peers, err = member.PeerClient(); err != nil {
		return result, err
	}
	if cfg.Archive != nil {
		o.Archive = cfg.Archive.Store
	}
	bar := terminal.NewProgress(cmd.ErrOrStderr())
	bar.Show("inspecting the members and the archive")
	result.Survey, err = recovery.Inspect(cmd.Context(), o)
	if bar.End(); err != nil {
		return result, err
	}
	defer result.Close()
	result.Print(out)
	source, err := result.Choose(c.from)
	if err != nil {
		return result, err
	}
	result.From, result.Losses = source.Name, result.Survey.Losses(source)
	fmt.Fprintf(out, "\nPlan: make %s a single-member cluster with the data of %s.\n",
		result.Sources[0].Name, source.Name)
	for _, loss := range result.Losses {
		fmt.Fprintln(out, "- "+loss)
	}
	if c.dryRun {
		return result, nil
	}
	if err := confirm(cmd, c.yes, "Make sure that the lost members stay down."); err != nil {
		return result, err
	}
	fence := func(w *store.WitnessSetting) (err error) {
		result.WitnessFenced, result.Warnings, err = result.FenceWitness(cmd.Context(), w)
		return err
	}
	done, err := recoverMember(cmd, cfg, result.Survey, source, fence)
	if result.WitnessFenced {
		fmt.Fprintln(out, "\nFenced the witness, so that the former members cannot use it.")
	}
	for _, warning := range result.Warnings {
		fmt.Fprintln(out, "\nWARNING: "+warning)
	}
	if err != nil {
		return result, err
	}
	result.Revision, result.NewRevision = done.Revision, done.NewRevision
	result.Keys, result.Kept = done.Keys, done.Kept
	c.printNextSteps(out, done, cfg)
	return result, nil
}

// confirm prompts for the confirmation of a step that gives up data, unless yes is set.
func confirm(cmd *cobra.Command, yes bool, warning string) error {
	in, isFile := cmd.InOrStdin().(*os.File)
	switch {
	case yes:
	case !isFile || !terminal.Is(in) || !terminal.Is(cmd.ErrOrStderr()):
		return usageErrorf("nothing was changed, because there is no terminal for the " +
			"confirmation: pass --yes")
	case !terminal.Confirm(cmd.Context(), in, cmd.ErrOrStderr(), warning):
		return fmt.Errorf("canceled; nothing was changed")
	}
	return nil
}

// recoverMember replaces the member's data with that of source. It calls fence once, with the
// witness that the data names, and changes nothing if that fails.
func recoverMember(
	cmd *cobra.Command, cfg server.Config, survey *recovery.Survey, source *recovery.Source,
	fence func(*store.WitnessSetting) error,
) (restore.Recovered, error) {
	bar := terminal.NewProgress(cmd.ErrOrStderr())
	defer bar.End()
	fatal := func(err error) { // exits, because the caller may hold locks
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: recover: %v: check the disk that holds %s, then "+
			"run the recovery again\n", err, cfg.DataDir)
		os.Exit(1)
	}
	if survey.Empty {
		if err := datadir.CheckLogUnused(vfs.Default, cfg.DataDir, cfg.LogDir); err != nil {
			return restore.Recovered{}, err
		}
		cmd.PostRun = ownershipNotice(cfg.DataDir)
		cfg.Store.Fatal = fatal
		cfg.InitialCluster = map[string][]string{cfg.Name: cfg.InitialCluster[cfg.Name]}
		cfg.InitialClusterToken = rand.Text() // former members must not recognize the cluster
		target, err := server.RestoreTarget(cfg, false)
		if err != nil {
			return restore.Recovered{}, err
		}
		target.Fence = fence
		done, err := target.Restore(cmd.Context(), cfg.Archive.Store, archive.Point{},
			byteProgress(bar, "restored"))
		if err == nil {
			err = datadir.MoveLog(vfs.Default, cfg.DataDir, cfg.LogDir)
		}
		if err != nil {
			return restore.Recovered{}, err
		}
		return restore.Recovered{
			Revision: done.Revision, NewRevision: done.NewRevision, Keys: done.Keys,
			Witness: done.Witness,
		}, nil
	}
	r := restore.Recovery{
		FS: vfs.Default, DataDir: cfg.DataDir, SourceDir: source.Location, Fatal: fatal,
		HighestIndex: group.Index(survey.HighestIndex), HighestTerm: group.Term(survey.HighestTerm),
		HighestRevision: survey.HighestRevision, Fence: fence,
		Lineage: rand.Text(), Stamp: time.Now().UTC().Format("20060102T150405.000Z"),
		Step:     func(step string) { bar.Show("%s", step) },
		Progress: byteProgress(bar, "restored"),
	}
	if source.State == recovery.Restorable {
		r.Archive = cfg.Archive.Store
	}
	return r.Run(cmd.Context())
}

func (c *recoverCommand) printNextSteps(out io.Writer, done restore.Recovered, cfg server.Config) {
	fmt.Fprintf(out, "\nRecovered %s at revision %d. The cluster resumes at revision %d.\n",
		textutil.Pluralize(done.Keys, "key"), done.Revision, done.NewRevision)
	if done.Kept != "" {
		fmt.Fprintf(out, "The previous data is in %s; delete it when the cluster is healthy.\n",
			done.Kept)
	}
	steps := []string{
		"On each other machine, stop the member, move its data directory and any --wal-dir away, " +
			"and start it with --join and a client URL of this member (with authentication, also " +
			"--join-user).",
		"Verify the cluster with \"kvorum status\".",
	}
	if w := done.Witness; w != nil && w.ID != 0 && cfg.Witness == "" {
		steps = append(steps, fmt.Sprintf("Add a new witness with \"kvorum witness add %s\", "+
			"unless a member runs with --witness.", shellWord(w.Location)))
	}
	if !c.start {
		steps = append([]string{"Start this member as usual, for example with \"systemctl start " +
			"kvorum\"."}, steps...)
	}
	fmt.Fprintln(out, "\nNext steps:")
	for i, step := range steps {
		fmt.Fprintf(out, "  %d. %s\n", i+1, step)
	}
}
