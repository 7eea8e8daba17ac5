package servecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewServeCommand returns "kvorum serve".
func NewServeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a member",
		Long: `Run a cluster member until SIGTERM or Ctrl-C. Without flags, it runs as a durable single-member
cluster.

The flags are those of etcd. This help shows the common ones; "kvorum etcd --help" and
docs/reference/configuration.md list all of them. You can also set flags as environment variables
(KVORUM_NAME or ETCD_NAME) or in a YAML file (--config-file).

To bootstrap a cluster, pass the same --initial-cluster to every member, or use --bootstrap-expect
with --discover. To join a running cluster, pass the URL of any member to --join. After the first
start, the membership is read from the data directory; --initial-cluster is then ignored, and the
member logs a message if the two differ.

With --force-new-cluster, --dry-run prints the recovery plan and exits. It accepts -o json.

The exit status is 2 if an address or the data directory cannot be used.`,
		Example: `  kvorum serve
  kvorum serve --name a --data-dir /var/lib/kvorum/data --listen-client-urls http://10.0.0.1:2379 \
    --listen-peer-urls http://10.0.0.1:2380 \
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
  kvorum serve --name d --listen-client-urls http://10.0.0.4:2379 --listen-peer-urls http://10.0.0.4:2380 --join http://10.0.0.1:2379`,
		// Package config parses the flags, because it also reads the environment and the
		// configuration file.
		DisableFlagParsing: true,
		Annotations:        cmdutil.Traits(cmdutil.RunsMember),
		Args:               cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Contains(args, dryRunArgument) {
				return printForcedPlan(cmd, config.Serve, args)
			}
			flags, err := config.LoadFlags(config.Serve, args)
			switch {
			case err != nil:
				return usage.Errorf("%w (see %s --help for the common flags)", err,
					cmd.CommandPath())
			case flags.Bool("help"):
				return cmd.Help()
			case flags.Bool("version"):
				_, err := fmt.Fprintln(cmd.OutOrStdout(), buildinfo.Read().String())
				return err
			}
			member, err := config.NodeConfig(flags)
			if err != nil {
				return flags.Explain(err)
			}
			return runMember(cmd, flags, member)
		},
	}
	addHelpFlags(cmd)
	return cmd
}

// addHelpFlags registers the common member flags for the help text and the generated documentation
// only. Package config parses them.
func addHelpFlags(cmd *cobra.Command) {
	for _, f := range config.Flags() {
		if f.Common && f.Name != "help" {
			cmd.Flags().String(f.Name, f.Default, f.Help)
		}
	}
	cmd.SetUsageFunc(memberUsage(true))
}

// memberUsage returns the usage function of a command that takes a member's flags. It lists only
// the common flags if common is set.
func memberUsage(common bool) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		cmd.Printf("Usage:\n  %s\n\nExamples:\n%s\n%s", cmd.UseLine(), cmd.Example,
			config.Help(common))
		return nil
	}
}

// runMember runs a member in this process until the command's context is canceled or the member
// stops.
func runMember(cmd *cobra.Command, flags *config.Config, member *node.Config) error {
	recovered, err := recoverIfRequested(cmd, flags, member)
	if recovered && err == nil {
		member, err = config.NodeConfig(flags) // the data directory has changed
	}
	if err != nil {
		return flags.Explain(err)
	}
	member.Program.Commit = buildinfo.Read().Commit
	if err := daemon.Run(cmd.Context(), flags, member, streamsOf(cmd)); err != nil {
		return cmdutil.HintedError{Err: flags.Explain(err)} // client hints do not apply to a member
	}
	return nil
}

func streamsOf(cmd *cobra.Command) daemon.Streams {
	return daemon.Streams{In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), ErrOut: cmd.ErrOrStderr()}
}
