package migratecmd

import (
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewMigrateCommand returns "kvorum migrate" and its subcommands.
func NewMigrateCommand() *cobra.Command {
	return cmdutil.NewParentCommand("migrate", "Check and monitor a migration from etcd",
		`To migrate a running etcd cluster, replace etcd's binary or image with Kvorum's on one member
at a time. "check" reports what would block that migration, and "status" how far it has progressed.
Neither changes anything.`,
		`  kvorum migrate check
  kvorum migrate status`,
		newMigrateCheckCommand(), newMigrateStatusCommand())
}

// migrateCommand holds the flags that both migrate commands have.
type migrateCommand struct {
	flags  clientflags.Flags
	output terminal.OutputFlag
}

func (c *migrateCommand) cluster() (Cluster, error) {
	if err := c.flags.CheckTimeout(); err != nil {
		return Cluster{}, err
	}
	cfg, err := c.flags.Config(c.flags.List())
	return Cluster{Config: cfg, Timeout: c.flags.Timeout}, err
}

// print prints a report, and returns the error that produces its exit status.
func (c *migrateCommand) print(
	out io.Writer, report interface{ Print(io.Writer) }, result migration.Verdict,
) error {
	if !c.output.JSON() {
		report.Print(out)
	} else if err := terminal.PrintJSON(out, report); err != nil {
		return err
	}
	switch result {
	case migration.Failed:
		return procgroup.ExitError{Status: cmdutil.ExitViolation}
	case migration.Unchecked:
		return procgroup.ExitError{Status: cmdutil.ExitUnavailable}
	}
	return nil
}

func newMigrateCheckCommand() *cobra.Command {
	c := &migrateCheckCommand{}
	cmd := &cobra.Command{
		Use:   "check [-- ETCD-FLAG...]",
		Short: "Report what would block a migration from etcd",
		Long: `Check a running etcd cluster and the member on this machine, without changing anything. Run the
command on each member's machine, as root or as etcd's user.

The member's flags are read from the running process named etcd, unless you specify another source.

Exit status: 0 if nothing blocks the migration, 3 if something does, and 4 if no blocker was found
but some items could not be checked.`,
		Example: `  kvorum migrate check
  kvorum migrate check --manifest /etc/kubernetes/manifests/etcd.yaml \
    --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key
  kvorum migrate check --env-file /etc/default/etcd --memory-limit 8GiB -o json
  kvorum migrate check --memory-limit 8GiB -- --name a --data-dir /var/lib/etcd`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments, cmdutil.CleansUp),
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return usage.Errorf("unexpected argument %q: put etcd's flags after --", args[0])
			}
			return nil
		},
		RunE: c.run,
	}
	c.flags.Add(cmd)
	c.output.Add(cmd)
	f := cmd.Flags()
	f.IntVar(&c.pid, "pid", 0, "read the flags and environment of this running etcd process")
	f.StringVar(&c.manifest, "manifest", "", "read the flags from this static pod manifest")
	f.StringVar(&c.configFile, "config-file", "", "read the flags from etcd's configuration file")
	f.StringArrayVar(&c.envFiles, "env-file", nil,
		"read ETCD_ variables from this systemd EnvironmentFile instead "+
			"of the environment (repeatable)")
	flagcheck.MarkPath(f, "manifest", "config-file", "env-file")
	f.StringVar(&c.memory, "memory-limit", "",
		"memory that the member may use, such as 8GiB (default: from the process or the manifest)")
	return cmd
}

type migrateCheckCommand struct {
	migrateCommand
	pid                          int
	manifest, configFile, memory string
	envFiles                     []string
}

func (c *migrateCheckCommand) run(cmd *cobra.Command, args []string) error {
	cluster, err := c.cluster()
	if err != nil {
		return err
	}
	source, err := c.givenSource(cmd, args)
	if err != nil {
		return usage.Errorf("%w", err)
	}
	var noSource error
	if source == nil {
		c.pid, noSource = FindProcess("/")
		if noSource == nil {
			source, noSource = FromProcess("/", c.pid)
		}
	}
	if c.memory != "" {
		limit, err := budget.ParseSize(c.memory)
		if err != nil {
			return usage.Errorf("invalid --memory-limit %q: %w", c.memory, err)
		}
		if source != nil {
			source.MemoryBytes = limit
		}
	}
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	report := Check(cmd.Context(), cluster, source, noSource,
		func(step string) { progress.Show("%s", step) })
	progress.End()
	return c.print(cmd.OutOrStdout(), report, report.Result)
}

// givenSource reads the source that the flags select. It returns nil if they select none.
func (c *migrateCheckCommand) givenSource(
	cmd *cobra.Command, args []string,
) (source *Source, err error) {
	process := cmd.Flags().Changed("pid")
	direct := cmd.ArgsLenAtDash() == 0 || c.configFile != "" || len(c.envFiles) > 0
	switch {
	case process && c.manifest != "" || direct && (process || c.manifest != ""):
		return nil, usage.Errorf("--pid and --manifest cannot be combined with another source of " +
			"etcd's flags")
	case process:
		return FromProcess("/", c.pid)
	case c.manifest != "":
		return FromManifest("/", c.manifest)
	case !direct:
		return nil, nil
	}
	source = &Source{
		Origin: "the command line and environment", Arguments: args, Environment: os.Environ(),
	}
	if len(c.envFiles) > 0 {
		source.Origin = strings.Join(c.envFiles, " and ")
		file, err := ReadEnvironmentFiles(c.envFiles)
		if err != nil {
			return nil, err
		}
		source.Environment = file.Pairs
		source.Notes = file.Notes
	}
	if c.configFile != "" {
		source.Origin = c.configFile
		source.Arguments = append(args, "--config-file="+c.configFile)
	}
	return source, nil
}

func newMigrateStatusCommand() *cobra.Command {
	c := &migrateStatusCommand{}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the phase of a migration, and compare Kvorum's data with etcd's",
		Long: `Show which program each member runs, the phase of the migration, whether a rollback is possible,
and the next step.

Until the cutover, the command also compares the keys, revisions, leases, users and roles of each
Kvorum member with those of an etcd member. Clients can keep writing. The comparison reads every key
from both members; with authentication, it requires the root role.

Exit status: 0 on success, 3 if the data differs, and 4 if a member did not respond or the
comparison is incomplete.`,
		Example: `  kvorum migrate status --endpoints 10.0.0.1:2379
  kvorum migrate status --skip-compare -o json`,
		Args: cmdutil.ExactArgs(),
		RunE: c.run,
	}
	c.flags.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.skipCompare, "skip-compare", false, "do not compare the data")
	return cmd
}

type migrateStatusCommand struct {
	migrateCommand
	skipCompare bool
}

func (c *migrateStatusCommand) run(cmd *cobra.Command, _ []string) error {
	cluster, err := c.cluster()
	if err != nil {
		return err
	}
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	report, err := Status(cmd.Context(), cluster, !c.skipCompare,
		func(step string) { progress.Show("%s", step) })
	progress.End()
	if err != nil {
		return err
	}
	return c.print(cmd.OutOrStdout(), report, report.Result)
}
