package toolcmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/hammer/runner"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewHammerCommand returns "kvorum hammer" and its subcommands.
func NewHammerCommand() *cobra.Command {
	f := &runner.Flags{}
	cmd := &cobra.Command{
		Use:   "hammer",
		Short: "Load-test a cluster and verify its consistency guarantees",
		Long: `Run a workload against Kvorum or etcd and report throughput and latency.

The keys of a run are written under hammer/ and deleted afterward.

With --verify, every response is recorded and checked: revisions, reads, transactions, watches,
leases and locks. The exit status is then 0 if all guarantees held and 3 if one was violated. For a
violation, the command prints the smallest part of the history that shows it, and a command line
that repeats the run.

See docs/reference/hammer.md for the workloads, checks and faults. Network and disk faults require
"kvorum-lab hammer".`,
		Example: `  kvorum hammer
  kvorum hammer --clients 100 --duration 10s --verify --report report.html
  kvorum hammer --rate 5000 --mix put=20,get=80
  kvorum hammer --clients 1,10,100,1000 --runs 3 --report sweep.html
  kvorum hammer --total 10000 --mix put --value-size 4KiB -o json
  kvorum hammer --profile kubernetes --nodes 1000,2000,5000 --duration 1m
  kvorum hammer --faults --verify --duration 1m --report report.html`,
		Annotations: cmdutil.Traits(cmdutil.StopsItself),
		Args:        cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			left := f.Arguments(args)
			if hint := cmdutil.AsFlags(cmd, left, 0); hint != "" {
				return usage.Errorf("unknown command %q%s", left[0], hint)
			}
			if err := cmdutil.SuggestCommands(cmd, left); err != nil {
				return err
			}
			ctx, stop := procgroup.NotifyHangup(cmd.Context())
			defer stop()
			return f.Run(ctx, buildinfo.Read().String(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f.Add(cmd)
	cmd.AddCommand(newHammerCompareCommand())
	return cmd
}

func newHammerCompareCommand() *cobra.Command {
	f := &runner.CompareFlags{}
	cmd := &cobra.Command{
		Use:   "compare A B",
		Short: "Compare the performance of two clusters",
		Long: `Run the same workload against two clusters alternately and compare the results. A and B are each a
comma-separated list of endpoints.`,
		Example: `  kvorum hammer compare 127.0.0.1:2379 127.0.0.1:12379
  kvorum hammer compare a1:2379,a2:2379,a3:2379 b1:2379,b2:2379,b3:2379 --mix put --runs 5`,
		Args: cmdutil.ExactArgs("A", "B"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := procgroup.NotifyHangup(cmd.Context())
			defer stop()
			return f.Run(ctx, buildinfo.Read().String(), args, cmd.OutOrStdout(),
				cmd.ErrOrStderr())
		},
	}
	f.Add(cmd)
	return cmd
}
