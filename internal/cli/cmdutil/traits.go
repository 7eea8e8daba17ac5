package cmdutil

import "github.com/spf13/cobra"

// Trait is a property of a command that changes how package program runs it. A constructor declares
// its traits with
//
//	Annotations: cmdutil.Traits(cmdutil.PathArgument, cmdutil.CleansUp),
type Trait string

const (
	// EmptyArguments marks a command that checks empty arguments itself, because it takes a key
	// prefix, a value, or the arguments of another program.
	EmptyArguments Trait = "empty-arguments"
	// RunsProgram marks a command that runs the program after "--", but also works without one. It
	// implies EmptyArguments.
	RunsProgram Trait = "runs-program"
	// PathArgument marks a command whose first argument is a file or a directory, for which a
	// standard stream is no substitute.
	PathArgument Trait = "path-argument"
	// RunsMember marks a top-level command that runs a member in this process. Its flags keep the
	// meaning that they have in etcd, and it implies StopsItself.
	RunsMember Trait = "runs-member"
	// StopsItself marks a command that, after a signal, waits for members or child processes with
	// its own timeouts. Subcommands inherit it.
	StopsItself Trait = "stops-itself"
	// CleansUp marks a command that needs more than DefaultExitTimeout after a signal, to save a
	// position or to finish or remove files. Subcommands inherit it.
	CleansUp Trait = "cleans-up"
)

// Traits returns the Annotations of a command with the given traits.
func Traits(traits ...Trait) map[string]string {
	annotations := make(map[string]string, len(traits))
	for _, trait := range traits {
		annotations[string(trait)] = "true"
	}
	return annotations
}

// With adds traits to a command that a helper has built, and returns the command.
func With(cmd *cobra.Command, traits ...Trait) *cobra.Command {
	for _, trait := range traits {
		annotate(cmd, string(trait), "true")
	}
	return cmd
}

// Has reports whether cmd itself has the trait.
func Has(cmd *cobra.Command, trait Trait) bool { return cmd.Annotations[string(trait)] != "" }

func annotate(cmd *cobra.Command, key, value string) {
	if cmd.Annotations == nil {
		cmd.Annotations = make(map[string]string)
	}
	cmd.Annotations[key] = value
}
