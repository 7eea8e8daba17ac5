package program

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

func newVersionCommand() *cobra.Command {
	var output terminal.OutputFlag
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the Kvorum version",
		Long: `Print the version and build information of this binary. For the versions of the members of a
cluster, use "kvorum status".`,
		Example: `  kvorum version
  kvorum version -o json`,
		Args: cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output.JSON() {
				return terminal.PrintJSON(cmd.OutOrStdout(), buildinfo.Read())
			}
			return printVersion(cmd)
		},
	}
	output.Add(cmd)
	return cmd
}

func printVersion(cmd *cobra.Command) error {
	_, build, _ := strings.Cut(buildinfo.Read().String(), " ")
	_, err := fmt.Fprintln(cmd.OutOrStdout(), cmd.Root().Name(), build)
	return err
}
