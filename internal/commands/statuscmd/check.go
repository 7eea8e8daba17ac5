package statuscmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/perfcheck"
	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

func NewCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check disk, network and cluster performance",
		Long: `Measure disk, network or cluster performance and compare the results with limits. The exit status
is 0 if the results are within the limits and 1 if they are not. The disk and network checks do
not require a running member.`,
		Example: `  kvorum check disk /var/lib/kvorum
  kvorum check network 10.0.0.2:2380,10.0.0.3:2380
  kvorum check perf --load m`,
		Args: suggest.Commands,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCheckDiskCommand(), newCheckNetworkCommand(), newCheckPerfCommand(),
		newCheckContainerCommand())
	return cmd
}

// printVerdicts prints the table of measurements, followed by the result of each limit check.
func printVerdicts(out io.Writer, t *terminal.Table, verdicts []perfcheck.Verdict) {
	t.Print(out)
	for _, v := range verdicts {
		fmt.Fprintln(out, v)
	}
}
