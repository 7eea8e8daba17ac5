package cli

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// helpSections lists the top-level commands that kvorum --help describes.
var helpSections = []struct{ title, commands string }{
	{"Common Commands:", "up init serve etcd status get put del txn watch lease lock elect"},
	{"Administration Commands:",
		"member leader cluster snapshot archive restore recover migrate check"},
}

// otherCommands names the remaining visible top-level commands.
const otherCommands = `
Other Commands:
  Keys:        history, diff, undo, changes, subtree, quota, du
  Security:    auth, user, role
  Maintenance: alarm, compact, defrag, hashkv, top, witness
  Recovery:    conflict, set-aside, inspect
  Migration:   forget-etcd, rollback-to-etcd
  Tools:       elector, hammer, raftadmin, raftexample, completion, version
`

// usageOfRoot is the usage function of the root command, whose help must fit on a screen.
// Subcommands inherit the function, and get Cobra's default.
func usageOfRoot(cmd *cobra.Command) error {
	if cmd.HasParent() {
		return new(cobra.Command).UsageFunc()(cmd)
	}
	cmd.Println(`Usage: kvorum COMMAND [flags]. For details, run "kvorum COMMAND --help".`)
	for _, section := range helpSections {
		cmd.Printf("\n%s\n", section.title)
		for name := range strings.FieldsSeq(section.commands) {
			if sub := Subcommand(cmd, name); sub != nil {
				cmd.Printf("  %-12s %s\n", name, sub.Short)
			}
		}
	}
	cmd.Printf("%s\nFlags:\n%s", otherCommands, cmd.LocalFlags().FlagUsages())
	return nil
}

// Subcommand returns the direct subcommand with the given name, or nil.
func Subcommand(cmd *cobra.Command, name string) *cobra.Command {
	all := cmd.Commands()
	if i := slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// newHelpCommand returns kvorum help. Unlike Cobra's default help command, it fails for an unknown
// command instead of printing unrelated help.
func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Help about any command",
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Equal(args, []string{"exit-status"}) {
				_, err := io.WriteString(cmd.OutOrStdout(), cmdutil.ExitStatusHelp)
				return err
			}
			about, rest, err := cmd.Root().Find(args)
			if err == nil && about.HasSubCommands() && len(rest) > 0 {
				err = about.ValidateArgs(rest)
			}
			if err != nil {
				return err
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
		ValidArgsFunction: func(
			cmd *cobra.Command, args []string, _ string,
		) (names []string, _ cobra.ShellCompDirective) {
			if about, _, err := cmd.Root().Find(args); err == nil {
				for _, sub := range about.Commands() {
					if sub.IsAvailableCommand() {
						names = append(names, sub.Name()+"\t"+sub.Short)
					}
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	}
}
