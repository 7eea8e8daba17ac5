package program

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// Program describes an executable.
type Program struct {
	Name, Short, Long, Example string
	// Commands are the top-level commands besides help, completion and version.
	Commands []Command
	// Missing is set in a program that has a subset of kvorum's commands. It lists the rest, such
	// as "serve", "snapshot restore" or "changes --archive".
	Missing []string
	// IsMemberFlag, if set, reports whether a member has the flag. A hint may mention such a flag
	// even if the command that failed lacks it.
	IsMemberFlag func(name string) bool
}

// Command declares a top-level command without building it.
type Command struct {
	Name string
	// Section is omitted in a row that only replaces New of an earlier row with the same name.
	Section Section
	New     func() *cobra.Command
	// Multicall also runs the command if the executable is invoked under the command's name.
	Multicall bool
}

// commands returns all top-level commands that Cobra does not add itself.
func (p *Program) commands() []Command {
	all := make([]Command, 0, len(p.Commands)+1)
	for _, c := range p.Commands {
		if c.Section != "" {
			all = append(all, c)
			continue
		}
		i := slices.IndexFunc(all, func(earlier Command) bool { return earlier.Name == c.Name })
		all[i].New = c.New
	}
	return append(all, Command{Name: "version", Section: Tools, New: newVersionCommand})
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
	if len(args) == 0 || len(args) == 1 && (args[0] == "--help" || args[0] == "-h") {
		return p.rootWith(slices.DeleteFunc(p.commands(), func(c Command) bool {
			return !slices.Contains(describedSections, c.Section)
		})...)
	}
	if args[0] == "completion" { // its script calls the executable for each completion
		args = []string{"version"}
	}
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
			return printVersion(cmd)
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
	if p.Missing != nil {
		adaptHelp(root, p.executable())
	}
	for _, missing := range p.Missing {
		p.referToKvorum(root, missing)
	}
	return root
}
