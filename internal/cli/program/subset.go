package program

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file serves an executable that has only some of kvorum's commands; see Program.Missing.

// executable returns what the shared texts need to name this program.
func (p *Program) executable() progname.Executable {
	names := map[string]bool{"help": true}
	for _, c := range p.commands() {
		names[c.Name] = true
	}
	return progname.Executable{Name: p.Name, Has: func(command, next string) bool {
		// Without Missing, a command is the program's own even if kvorum has one of that name.
		return p.Missing != nil && names[command] && !slices.Contains(p.Missing, command+" "+next)
	}}
}

// adaptHelp makes the help of cmd and its subcommands name the executable.
func adaptHelp(cmd *cobra.Command, e progname.Executable) {
	cmd.Long, cmd.Example = e.Adapt(cmd.Long), e.Adapt(cmd.Example)
	flags := cmd.Flags()
	flags.SortFlags = false // only the help needs the order, which takes time
	flags.VisitAll(func(f *pflag.Flag) { f.Usage = e.Adapt(f.Usage) })
	flags.SortFlags = true
	for _, sub := range cmd.Commands() {
		adaptHelp(sub, e)
	}
}

// referToKvorum makes a missing command or flag fail with the advice to use kvorum.
func (p *Program) referToKvorum(root *cobra.Command, missing string) {
	words := strings.Fields(missing)
	parent, last := root, words[len(words)-1]
	for _, name := range words[:len(words)-1] {
		if parent = Subcommand(parent, name); parent == nil {
			return // the command line does not need this part of the tree
		}
	}
	if flag, isFlag := strings.CutPrefix(last, "--"); isFlag {
		cmdutil.InsteadOfFlag(parent, flag, "it is only in the server binary, kvorum")
		return
	}
	text := fmt.Sprintf("%q is only in the server binary: run the same command with kvorum",
		missing)
	parent.AddCommand(&cobra.Command{
		Use: last, Long: text, Hidden: true, DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error { return usage.Errorf("%s", text) },
	})
}
