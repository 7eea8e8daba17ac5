package checkcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewCheckCommand returns "kvorum check" and its subcommands.
func NewCheckCommand() *cobra.Command {
	cmd := cmdutil.NewParentCommand("check", "Check production readiness and performance",
		`Apply the production checklist, or compare disk, network or cluster performance with limits. The
disk and network checks do not require a running member.`,
		`  kvorum check production
  kvorum check disk /var/lib/kvorum
  kvorum check network 10.0.0.2:2380,10.0.0.3:2380
  kvorum check perf --load m`,
		newCheckDiskCommand(), newCheckNetworkCommand(), newCheckPerfCommand(),
		newCheckConfigCommand(), newCheckContainerCommand(), newCheckProductionCommand())
	return cmdutil.With(cmd, cmdutil.CleansUp)
}

// printVerdicts prints the table of measurements, followed by the result of each limit check.
func printVerdicts(out io.Writer, t *terminal.Table, verdicts []Verdict) {
	t.Print(out)
	for _, v := range verdicts {
		fmt.Fprintln(out, v)
	}
}
