package toolcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type upCommand struct {
	dir       string
	nodes     int
	basePort  int
	archive   devcluster.Archive
	witness   string
	autopilot bool
	logLevel  string
	logFormat string
	output    terminal.OutputFlag
}

// NewUpCommand returns "kvorum up" and its subcommands.
func NewUpCommand() *cobra.Command {
	c := &upCommand{}
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run a local cluster for development",
		Long: `Run a cluster on this machine until Ctrl-C. Each member is a separate process, named node1, node2
and so on.

As in etcd's Procfile, the client addresses are 127.0.0.1:2379, :22379 and :32379, and each peer
port is the client port plus one. If a port is in use, a free one is chosen. Names, ports and data
are stored in --dir, so running the command again restarts the same cluster.

While the cluster is running, use the subcommands from another terminal to stop, start, restart,
kill, pause, resume, add or remove members, or to cut the links between them. Lines that begin
with "raft" report the elections, votes, snapshots and membership changes.`,
		Example: `  kvorum up
  kvorum up --nodes 5 --dir five
  kvorum up --archive /mnt/backup/kvorum
  kvorum up --witness --dir two
  kvorum up kill node2
  kvorum up start node2
  kvorum up partition leader
  kvorum up status`,
		Annotations: cmdutil.Traits(cmdutil.StopsItself),
		Args: func(cmd *cobra.Command, args []string) error {
			if c.witness == devcluster.LocalWitness && len(args) == 1 { // --witness LOCATION
				c.witness = args[0]
				return nil
			}
			return cmdutil.SuggestCommands(cmd, args)
		},
		RunE: c.run,
	}
	cmd.PersistentFlags().StringVar(&c.dir, "dir", updir.DefaultDir,
		"directory that holds the cluster's configuration and data")
	flagcheck.MarkPath(cmd.PersistentFlags(), "dir")
	cmd.Flags().IntVar(&c.nodes, "nodes", 0,
		fmt.Sprintf("number of members in a new cluster, 1 to %d (default %d)", updir.MaxNodes,
			devcluster.DefaultNodes))
	cmd.Flags().IntVar(&c.basePort, "base-port", 0,
		"first port of a new cluster; each member uses two (0: the ports of etcd's Procfile)")
	cmd.Flags().StringVar(&c.logLevel, "log-level", "warn",
		"minimum log level of the members: debug, info, warn or error")
	cmd.Flags().StringVar(&c.logFormat, "log-format", "console",
		"log format of the members: json or console")
	cmd.Flags().StringVar(&c.archive.At, "archive", "",
		"continuous backup location: a directory or s3://BUCKET/PREFIX; remembered for later "+
			"runs until you pass --archive=")
	cmd.Flags().StringVar(&c.archive.KeyFile, "archive-key", "",
		"key file from age-keygen with which the archive is encrypted")
	// An empty value discards the archive of an earlier run.
	flagcheck.AllowEmpty(cmd.Flags(), "archive", "archive-key")
	cmd.Flags().StringVar(&c.witness, "witness", "",
		"run two members and a witness, optionally at this `location`: a directory or "+
			"s3://BUCKET/PREFIX; remembered for later runs")
	flagcheck.MarkPath(cmd.Flags(), "archive", "archive-key", "witness")
	cmd.Flags().Lookup("witness").NoOptDefVal = devcluster.LocalWitness
	cmd.Flags().BoolVar(&c.autopilot, "autopilot", true,
		"let the members repair themselves and manage their quota; remembered for later runs")
	c.output.Add(cmd)
	for _, a := range upActions {
		cmd.AddCommand(newUpActionCommand(a.action, a.short, a.long, &c.dir))
	}
	cmd.AddCommand(newUpStatusCommand(&c.dir), newUpAddCommand(&c.dir), newUpRemoveCommand(&c.dir),
		newUpPartitionCommand(&c.dir), newUpHealCommand(&c.dir))
	cmd.SetFlagErrorFunc(explainMemberFlag)
	return cmd
}

// validate checks the flag values.
func (c *upCommand) validate(cmd *cobra.Command) error {
	if cmd.Flags().Changed("nodes") && (c.nodes < 1 || c.nodes > updir.MaxNodes) {
		return usage.Errorf("invalid --nodes %d: must be between 1 and %d", c.nodes,
			updir.MaxNodes)
	}
	if c.basePort < 0 || c.basePort > 65535-2*updir.MaxNodes {
		return usage.Errorf("invalid --base-port %d: must be between 1 and %d", c.basePort,
			65535-2*updir.MaxNodes)
	}
	if cmd.Flags().Changed("archive-key") && c.archive.KeyFile == "" && c.archive.At != "" {
		return usage.Errorf("--archive-key is empty: specify a key file, or omit the flag")
	}
	return daemon.CheckLog(c.logLevel, c.logFormat)
}

func (c *upCommand) run(cmd *cobra.Command, _ []string) error {
	if err := c.validate(cmd); err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("failed to locate the kvorum executable: %w", err)
	}
	errOut := cmd.ErrOrStderr()
	var archive *devcluster.Archive
	if cmd.Flags().Changed("archive") || cmd.Flags().Changed("archive-key") {
		archive = &c.archive
	}
	var autopilot *bool
	if cmd.Flags().Changed("autopilot") {
		autopilot = &c.autopilot
	}
	cluster, err := devcluster.Open(devcluster.Config{
		Dir: c.dir, Nodes: c.nodes, BasePort: c.basePort, Archive: archive, Program: program,
		Witness: c.witness, Autopilot: autopilot,
		Flags: []string{"--log-level=" + c.logLevel, "--log-format=" + c.logFormat},
		Log:   errOut, Color: terminal.Is(errOut) && os.Getenv("NO_COLOR") == "",
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	ctx := cmd.Context()
	if err := cluster.Start(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if err := c.printSummary(cmd.OutOrStdout(), cluster.States()); err != nil {
		return fmt.Errorf("up: failed to print the summary: %w", err)
	}
	if variable, endpoints := clientflags.OtherCluster(c.dir); variable != "" {
		cluster.Say("warning: this shell has %s=%s, which is another cluster: run client "+
			"commands in a shell without that variable", variable, endpoints)
	}
	<-ctx.Done()
	cluster.Say("stopping all nodes; data is kept in %s", c.dir)
	return nil
}

// UpSummary is the output of up -o json, printed once all members are ready.
type UpSummary struct {
	Dir       string                 `json:"dir"`
	Endpoints string                 `json:"endpoints"`
	Nodes     []devcluster.NodeState `json:"nodes"`
}

func (c *upCommand) printSummary(out io.Writer, nodes []devcluster.NodeState) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, UpSummary{Dir: c.dir,
			Endpoints: devcluster.ClientURLs(nodes),
			Nodes:     nodes})
	}
	_, err := io.WriteString(out, devcluster.Summary(c.dir, nodes, programName()))
	return err
}

// programName returns the command with which the user can run this program again, such as ./kvorum.
// Under go run, the executable is temporary, so it returns the go run command.
func programName() string {
	if program, err := os.Executable(); err == nil &&
		strings.Contains(filepath.ToSlash(program), "/go-build") {
		return "go run ./cmd/kvorum"
	}
	if called := os.Args[0]; filepath.Base(called) != called {
		return called // invoked by path, not through PATH
	}
	return "kvorum"
}

var upActions = []struct{ action, short, long string }{
	{
		"stop", "Stop members gracefully",
		"Send SIGTERM to members and wait until they have transferred leadership and exited.",
	},
	{
		"start", "Start stopped members",
		"Start members that were stopped or killed, and wait until they are ready.",
	},
	{
		"restart", "Restart members",
		"Stop each member gracefully, start it again, and wait until it is ready. A member that " +
			"is already\n" +
			"stopped is started.",
	},
	{
		"kill", "Kill members to simulate a crash",
		"Kill members immediately (SIGKILL) to simulate a process crash.",
	},
	{
		"pause", "Pause members to simulate a stall",
		"Pause members (SIGSTOP) to simulate a stalled machine. Their connections stay open, but " +
			"they do not\n" +
			"respond.",
	},
	{"resume", "Resume paused members", "Resume paused members (SIGCONT)."},
}

const nodeHelp = `NODE is a name, a number, "leader", "follower" or "all".`

func requireNode(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usage.Errorf("%s requires a node name or \"all\"", cmd.CommandPath())
	}
	return nil
}

func newUpActionCommand(action, short, long string, dir *string) *cobra.Command {
	var output terminal.OutputFlag
	var force bool
	cmd := &cobra.Command{
		Use:     action + " NODE...",
		Short:   short,
		Long:    long + "\n\n" + nodeHelp,
		Example: "  kvorum up " + action + " node2",
		Args:    requireNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runUpRequest(cmd, *dir, output, devcluster.Request{
				Action: action, Nodes: args, ForceNewCluster: force,
			})
		},
	}
	output.Add(cmd)
	if action == "start" {
		cmd.Flags().BoolVar(&force, "force-new-cluster", false,
			"start one member as a single-member cluster after a permanent loss of quorum; see "+
				"docs/operations/disaster-recovery.md")
	}
	return cmd
}

func newUpStatusCommand(dir *string) *cobra.Command {
	var output terminal.OutputFlag
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the member processes",
		Long: `Show which members of the local cluster in --dir are running, stopped or paused. For their Raft and
database status, use "kvorum status".`,
		Example: "  kvorum up status\n  kvorum up status --dir five -o json",
		Args:    cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := devcluster.Send(*dir, devcluster.Request{Action: "status"})
			if err != nil {
				return err
			}
			return printStates(cmd.OutOrStdout(), output, res.Nodes)
		},
	}
	output.Add(cmd)
	return cmd
}

func printStates(out io.Writer, output terminal.OutputFlag, states []devcluster.NodeState) error {
	if output.JSON() {
		return terminal.PrintJSON(out, states)
	}
	devcluster.PrintStates(out, states)
	return nil
}

func newUpAddCommand(dir *string) *cobra.Command {
	var output terminal.OutputFlag
	var user clientflags.User
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Add a member to the local cluster",
		Long: `Start another member in the local cluster in --dir. It joins as a learner and is promoted once it
has caught up. It remains a member when the cluster is restarted.`,
		Example: "  kvorum up add\n  kvorum up add --dir five",
		Args:    cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runUpChange(cmd, *dir, output, user, devcluster.Request{Action: "add"})
		},
	}
	output.Add(cmd)
	user.Add(cmd)
	return cmd
}

func newUpRemoveCommand(dir *string) *cobra.Command {
	var output terminal.OutputFlag
	var user clientflags.User
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a member from the local cluster",
		Long: `Remove a member, given by name, number or role, from the local cluster in --dir. Its process exits.
Its data directory is kept until you delete it.`,
		Example: "  kvorum up remove node4",
		Args:    cmdutil.ExactArgs("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runUpChange(cmd, *dir, output, user, devcluster.Request{
				Action: "remove", Nodes: args,
			})
		},
	}
	output.Add(cmd)
	user.Add(cmd)
	return cmd
}

// runUpChange sends a membership change to the running cluster and prints the resulting nodes.
func runUpChange(
	cmd *cobra.Command, dir string, output terminal.OutputFlag, user clientflags.User,
	req devcluster.Request,
) error {
	var err error
	if req.User, req.Password, err = user.Credentials(); err != nil {
		return err
	}
	return runUpRequest(cmd, dir, output, req)
}

// runUpRequest sends a request to the running cluster and prints the resulting nodes.
func runUpRequest(
	cmd *cobra.Command, dir string, output terminal.OutputFlag, req devcluster.Request,
) error {
	res, err := devcluster.Send(dir, req)
	if res.Nodes != nil {
		err = errors.Join(printStates(cmd.OutOrStdout(), output, res.Nodes), err)
	}
	return err
}

// explainMemberFlag is cmdutil.SuggestFlag, but also recognizes a member's flag.
func explainMemberFlag(cmd *cobra.Command, err error) error {
	return cmdutil.SuggestFlag(cmd, err, func(name string) string {
		f := config.Lookup(name)
		if cmd.Parent().HasParent() || f == nil { // the subcommands inherit this function
			return ""
		}
		hint := "it is a flag of `kvorum serve`, which runs a single member"
		if f.FitsAll() {
			hint += "; " + f.Variables()[0] + "=... in the environment sets it for all members"
		}
		return hint
	})
}
