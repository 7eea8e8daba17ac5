package cmdutil

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// SuggestCommands is the argument validator for a command that has only subcommands. It rejects any
// argument and suggests a similar command.
func SuggestCommands(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, sub := range visible(cmd) {
		names = append(names, sub.Name())
	}
	hint := commandHint(cmd, strings.ToLower(args[0]), names)
	// The first word may be superfluous.
	if len(args) > 1 && slices.Contains(names, args[1]) && !strings.Contains(hint, args[1]) {
		shorter := cmd.CommandPath() + " " + args[1] + "?"
		if similar, isGuess := strings.CutSuffix(hint, "?"); isGuess {
			hint = similar + ", or " + shorter
		} else {
			hint = ", did you mean " + shorter
		}
	}
	return usage.Errorf("unknown command %q%s (see %s --help)", args[0], hint,
		cmd.CommandPath())
}

// ExactArgs returns a validator that requires one argument for each of names.
func ExactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == len(names) {
			return nil
		}
		path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
		if len(names) == 0 {
			return usage.Errorf("%s takes no arguments, got %q%s", path, args,
				AsFlags(cmd, args, 0))
		}
		if first, _, _ := strings.Cut(strings.TrimSpace(cmd.Example), "\n"); len(args) == 0 {
			return usage.Errorf("%s requires %s, for example: %s (see %s --help)", path,
				strings.Join(names, " and "), first, cmd.CommandPath())
		}
		suggestion := AsFlags(cmd, args, len(names))
		if suggestion == "" {
			suggestion = quotingHint(cmd, args, names)
		}
		return usage.Errorf("%s requires %s, got %q%s (see %s --help)", path,
			strings.Join(names, " and "), args, suggestion, cmd.CommandPath())
	}
}

// KeyOrAll requires one KEY argument, which is optional with --prefix: an empty prefix selects all
// keys.
func KeyOrAll(cmd *cobra.Command, args []string) error {
	if prefix, err := cmd.Flags().GetBool("prefix"); err == nil && prefix && len(args) == 0 {
		return nil
	}
	return ExactArgs("KEY")(cmd, args)
}
