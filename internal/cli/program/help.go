package program

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// Section is the place of a command in the top-level help.
type Section string

// The sections of the help. It describes the commands of the first two, and only names the others.
const (
	Common         Section = "Common"
	Administration Section = "Administration"
	Keys           Section = "Keys"
	Security       Section = "Security"
	Maintenance    Section = "Maintenance"
	Recovery       Section = "Recovery"
	Migration      Section = "Migration"
	Tools          Section = "Tools"
	// Unlisted is for a hidden command.
	Unlisted Section = "Unlisted"
)

var describedSections = []Section{Common, Administration}

// namesIn returns the commands of a section. The common ones keep their order, which is that of a
// first session, and the others are sorted.
func (p *Program) namesIn(section Section) (names []string) {
	for _, c := range append(p.commands(), Command{Name: "completion", Section: Tools}) {
		if c.Section == section {
			names = append(names, c.Name)
		}
	}
	if section != Common {
		slices.Sort(names)
	}
	return names
}

// printUsage is the usage function of the root command, whose help must fit on a screen.
// Subcommands inherit the function, and get Cobra's default.
func (p *Program) printUsage(cmd *cobra.Command) error {
	if cmd.HasParent() {
		return new(cobra.Command).UsageFunc()(cmd)
	}
	cmd.Printf("Usage: %s COMMAND [flags]. For details, run \"%[1]s COMMAND --help\".\n", p.Name)
	for _, section := range describedSections {
		for i, name := range p.namesIn(section) {
			if i == 0 {
				cmd.Printf("\n%s Commands:\n", section)
			}
			cmd.Printf("  %-12s %s\n", name, Subcommand(cmd, name).Short)
		}
	}
	cmd.Println("\nOther Commands:")
	for _, section := range []Section{Keys, Security, Maintenance, Recovery, Migration, Tools} {
		if names := p.namesIn(section); len(names) > 0 {
			cmd.Printf("  %-12s %s\n", section+":", strings.Join(names, ", "))
		}
	}
	cmd.Printf("\nFlags:\n%s", cmd.LocalFlags().FlagUsages())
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

// newHelpCommand returns the help command. Unlike Cobra's default, it fails for an unknown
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
