package servecmd

import (
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/backupcmd"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// recoverFlags are the flags of kvorum serve that the help of kvorum recover lists. The command
// accepts all of them.
var recoverFlags = map[string]bool{
	"config-file": true, "data-dir": true, "archive": true, "archive-key": true,
}

// NewRecoverCommand returns "kvorum recover".
func NewRecoverCommand() *cobra.Command {
	c := &recoverCommand{}
	cmd := &cobra.Command{
		Use:   "recover [FLAGS OF KVORUM SERVE]",
		Short: "Recover a cluster from loss of quorum",
		Long: `Recover a cluster that has permanently lost a majority of its members. If the lost members can be
started with their data, do that instead: the cluster then resumes without data loss.

With --dry-run, the command works out which recovery applies, even while the member is running.

Stop one surviving member, and run this command on its machine with the flags or the configuration
file of "kvorum serve". Leave the other survivors running.

After your confirmation, the member becomes a single-member cluster with the newest data, and its
previous data is kept in a subdirectory. The revision increases by 1000000000, so revisions and
fencing tokens never go back, and watching clients read their keys again. Start the member as usual,
or with --start, and add the other members with --join. A witness is fenced, so that the former
members cannot form a quorum with it. If a fence fails, so does the recovery, unless you pass
--allow-unfenced.

With --fence, which --all, --cluster and --at-restart imply, the archive is fenced too. To test a
recovery on a copy of a data directory, pass --rehearsal, which fences nothing.

Data that was set aside on this machine is a source too. If no data directory survives, run the
command with an empty one to restore the archive. See docs/operations/disaster-recovery.md for the
procedures.`,
		Example: `  kvorum recover --config-file /etc/kvorum/kvorum.yaml --all --dry-run
  kvorum recover --config-file /etc/kvorum/kvorum.yaml --all
  kvorum recover --pid 1 --all --at-restart
  kvorum recover --data-dir /var/lib/kvorum/data --survivor /mnt/disk-of-b --archive /mnt/backup`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usage.Errorf("recover accepts no arguments: use --data-dir %s",
					textutil.ShellWord(args[0]))
			}
			return nil
		},
		RunE: c.run,
	}
	f := cmd.Flags()
	c.AddFlags(cmd)
	f.BoolVar(&c.All, "all", false, "also recover every logical cluster that has lost its quorum")
	f.BoolVar(&c.Fence, "fence", false, "also keep the former members from writing to the archive")
	f.BoolVar(&c.Salvage, "salvage", false,
		"recover what is readable from corrupt files if there is no intact copy")
	f.StringVar(&c.Cluster, "cluster", "", "recover only the logical cluster with this name")
	f.IntVar(&c.pid, "pid", 0, "take the flags of kvorum serve from this process in a container")
	f.BoolVar(&c.atRestart, "at-restart", false, "let the member recover when it next starts")
	f.BoolVar(&c.start, "start", false, "run the member in the foreground after the recovery")
	f.StringVar(&c.From, "from", "",
		"use this source even if it is not the newest: a member name, a directory, or \"archive\"")
	f.BoolVar(&c.IgnoreFence, "ignore-fence", false,
		"recover although the witness shows an earlier recovery, whose cluster must stay down")
	f.StringArrayVar(&c.Survivors, "survivor", nil,
		"data directory of another stopped member to inspect; can be repeated")
	addMemberFlags(f, &c.args)
	return cmd
}

// addMemberFlags registers the flags of kvorum serve, and collects those that are set in args.
func addMemberFlags(f *pflag.FlagSet, args *[]string) {
	for _, flag := range config.Flags() {
		if flag.Name == "help" {
			continue
		}
		added := f.VarPF(&memberFlag{flag.Name, args}, flag.Name, "", flag.Help)
		if added.Hidden = !recoverFlags[flag.Name]; flag.Kind == config.Bool {
			added.NoOptDefVal = "true"
		}
		if added.Hidden {
			flagcheck.AllowEmpty(f, flag.Name) // it keeps etcd's meaning, which config checks
		}
	}
	flagcheck.MarkPath(f, "archive", "archive-key", "config-file", "data-dir", "wal-dir", "witness")
}

// memberFlag is a pflag.Value that collects a flag of kvorum serve for package config.
type memberFlag struct {
	name string
	args *[]string
}

func (*memberFlag) String() string { return "" }

func (*memberFlag) Type() string { return "string" }

func (f *memberFlag) Set(value string) error {
	*f.args = append(*f.args, "--"+f.name+"="+value)
	return nil
}

type recoverCommand struct {
	backupcmd.RestoreRun
	recoverChoices
	start, atRestart bool
	pid              int
	args             []string

	// confirmed, if set, is the result of sources for the plan that the operator has confirmed.
	confirmed []string
	// previews is set if the source must be read before the plan is complete.
	previews bool
	// leavesWrites is set if the member's previous data can have writes that the source lacks.
	leavesWrites bool

	out    io.Writer // for everything but JSON
	result RecoverResult
}

// recoverChoices are the flags that select what is recovered.
type recoverChoices struct {
	All         bool     `json:"all"`
	Fence       bool     `json:"fence"`
	Salvage     bool     `json:"salvage"`
	Cluster     string   `json:"cluster"`
	From        string   `json:"from"`
	IgnoreFence bool     `json:"ignoreFence"`
	Survivors   []string `json:"survivors"`
}

// RecoverResult is the output of recover -o json.
type RecoverResult struct {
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

	Procedure recovery.Procedure `json:"procedure"`
	Plan      *restoreplan.Plan  `json:"plan,omitempty"`
}

func (c *recoverCommand) run(cmd *cobra.Command, _ []string) error {
	switch {
	case c.DryRun && c.start:
		return usage.Errorf("recover: --dry-run and --start are mutually exclusive")
	case c.atRestart && (c.start || c.Rehearsal):
		return usage.Errorf("recover: --at-restart excludes --start and --rehearsal")
	case cmd.Flags().Changed("cluster") && (c.Cluster == "" || c.All || c.Rehearsal):
		return usage.Errorf(
			"recover: --cluster requires a name, and excludes --all and --rehearsal")
	case c.Fence && c.Rehearsal:
		return usage.Errorf("recover: --fence and --rehearsal are mutually exclusive")
	case c.pid != 0 && c.atRestart && len(c.args) > 0:
		return usage.Errorf("recover: the member restarts with its own flags: omit %s", c.args[0])
	case c.pid != 0:
		args, err := flagsOfProcess(c.pid)
		if err != nil {
			return usage.Errorf("recover: %w", err)
		}
		c.args = append(args, c.args...)
	}
	if !cmd.Flags().Changed("fence") { // scripts for releases up to 0.3.0 pass none of these
		c.Fence = c.All || c.Cluster != "" || c.atRestart
	}
	flags, err := config.LoadFlags(config.Serve, c.args)
	if err != nil {
		return usage.Errorf("recover: %w", err)
	}
	member, err := config.CommandConfig(flags)
	if err != nil {
		return flags.Explain(err)
	}
	state := datadir.StatePath(vfs.Default, member.Server.DataDir)
	_, err = os.Stat(state)
	if diskerr.IsTemporary(err) {
		return err
	}
	if c.start && err == nil && os.Geteuid() == 0 && !backupcmd.OwnedByRoot(state) {
		return usage.Errorf("recover: --start would run the member as root and create files that "+
			"the owner of %s cannot use: omit --start, or run the command as that user", state)
	}
	if c.out = cmd.OutOrStdout(); c.Output.JSON() {
		c.out = cmd.ErrOrStderr() // the user still has to see what to confirm
	}
	err = c.recover(cmd, flags, member)
	if c.Output.JSON() && c.result.Survey != nil {
		if err := terminal.PrintJSON(cmd.OutOrStdout(), c.result); err != nil {
			return err
		}
	}
	if err != nil {
		return cmdutil.HintedError{Err: fmt.Errorf("recover: %w", err)} // client hints do not apply
	}
	if !c.start {
		return nil
	}
	if member, err = config.NodeConfig(flags); err != nil { // the data directory has changed
		return flags.Explain(err)
	}
	return runMember(cmd, flags, member)
}
