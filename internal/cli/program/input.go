package program

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// CheckInput applies the rules for empty values and for "-" to a command that has parsed line, and
// has the arguments args.
func CheckInput(cmd *cobra.Command, line, args []string) error {
	// A member's flags keep etcd's meaning, and package config checks them.
	if cmd.DisableFlagParsing || cmdutil.Has(cmd, cmdutil.RunsMember) {
		return nil
	}
	if err := checkArguments(cmd, args); err != nil {
		return err
	}
	return flagcheck.Each(cmd.Flags(), line, flagcheck.Value)
}

func checkArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && args[0] == "-" && cmdutil.Has(cmd, cmdutil.PathArgument) {
		return flagcheck.ErrNoStream(cmd.CommandPath())
	}
	if cmdutil.Has(cmd, cmdutil.RunsProgram) {
		return flagcheck.CommandAfterDash(cmd.Flags())
	}
	if i := slices.Index(args, ""); i >= 0 && !cmdutil.Has(cmd, cmdutil.EmptyArguments) {
		return usage.Errorf("argument %d is empty: specify a value (see %s --help)", i+1,
			cmd.CommandPath())
	}
	return nil
}
