package program

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

// Program describes an executable.
type Program struct {
	Name, Short, Long, Example string
	// Commands are the top-level commands besides help, completion and version.
	Commands []Command
	// IsMemberFlag, if set, reports whether a member has the flag. A hint may mention such a flag
	// even if the command that failed lacks it.
	IsMemberFlag func(name string) bool
}

// Command declares a top-level command without building it.
type Command struct {
	Name    string
	Section Section
	New     func() *cobra.Command
	// Multicall also runs the command if the executable is invoked under the command's name.
	Multicall bool
}

// commands returns all top-level commands that Cobra does not add itself.
func (p *Program) commands() []Command {
	return append(slices.Clip(p.Commands), Command{
		Name: "version", Section: Tools, New: newVersionCommand,
	})
}

// lookup returns the top-level command that args begin with, or nil.
func (p *Program) lookup(args []string) *Command {
	for _, c := range p.commands() {
		if len(args) > 0 && c.Name == args[0] {
			return &c
		}
	}
	return nil
}

// CommandLine returns the arguments for Run, given those of a process.
func (p *Program) CommandLine(osArgs []string) []string {
	args := slices.Concat([]string{cmdutil.InvokedAs(osArgs[0])}, osArgs[1:])
	if c := p.lookup(args); c != nil && c.Multicall {
		return args
	}
	return args[1:]
}

// RunsMember reports whether args name a command that runs a member in this process.
func (p *Program) RunsMember(args []string) bool {
	c := p.lookup(args)
	return c != nil && cmdutil.Has(c.New(), cmdutil.RunsMember)
}

// Root builds the whole command tree.
func (p *Program) Root() *cobra.Command { return p.rootWith(p.commands()...) }

// RootFor builds the part of the command tree that a command line needs. The whole tree takes
// longer to build than a short command takes to send its request.
func (p *Program) RootFor(args []string) *cobra.Command {
	c := p.lookup(args)
	if c == nil {
		return p.Root()
	}
	root := p.rootWith(*c)
	if cmd, rest, _ := root.Find(args); cmd.HasSubCommands() && len(rest) > 0 {
		// The error for an unknown subcommand suggests commands from the whole tree.
		return p.Root()
	}
	return root
}

// rootWith builds the root command with the given subcommands. It does not use Cobra's templates,
// because they disable the linker's removal of unused methods.
func (p *Program) rootWith(commands ...Command) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use: p.Name, Short: p.Short, Long: p.Long, Example: p.Example,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args: func(cmd *cobra.Command, args []string) error {
			if version {
				return nil
			}
			return cmdutil.SuggestCommands(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !version {
				return cmd.Help()
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), buildinfo.Read())
			return err
		},
	}
	root.Flags().BoolVarP(&version, "version", "v", false, "version for "+p.Name)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cmdutil.SuggestFlag(cmd, err, nil)
	})
	root.SetUsageFunc(p.printUsage)
	root.SetHelpCommand(newHelpCommand())
	for _, c := range commands {
		root.AddCommand(c.New())
	}
	return root
}
