package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// This file has the hints that depend on a member's flags. Package config links the whole server,
// so the packages that all commands share do not import it.

// restrictHint attaches a hint to err that mentions only flags that are usable with the failed
// command.
func restrictHint(cmd *cobra.Command, err error) error {
	if err == nil || cmd == nil || errors.As(err, new(cmdutil.HintedError)) {
		return err
	}
	hint := errhint.Usable(errhint.For(err), func(flag string) bool {
		// A hint may also refer to the flags of a member.
		return cmd.Flag(flag) != nil || config.Lookup(flag) != nil
	})
	return cmdutil.HintedError{Err: err, Hint: hint}
}

// explainFlag is cmdutil.SuggestFlag, but also recognizes a member's flag that is passed to "kvorum
// up".
func explainFlag(cmd *cobra.Command, err error) error {
	return cmdutil.SuggestFlag(cmd, err, func(name string) string {
		f := config.Lookup(name)
		if cmd.Name() != "up" || f == nil {
			return ""
		}
		hint := "it is a flag of `kvorum serve`, which runs a single member"
		if f.FitsAll() {
			hint += "; " + f.Variables()[0] + "=... in the environment sets it for all members"
		}
		return hint
	})
}
