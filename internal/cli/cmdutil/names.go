package cmdutil

import (
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// EtcdName is the name of the command that emulates etcd's command line. The program also runs that
// command when it is invoked under this name.
const EtcdName = "etcd"

// CommandLine returns the arguments for the root command. If the binary is invoked as etcd,
// raftexample or raftadmin, that name is prepended as the subcommand.
func CommandLine(args []string) []string {
	switch name := strings.TrimSuffix(filepath.Base(args[0]), ".exe"); name {
	case EtcdName, RaftexampleName, "raftadmin":
		return append([]string{name}, args[1:]...)
	}
	return args[1:]
}

// ToolsName is the name of the hidden group that contains an alias of raftexample.
const ToolsName = "tools"

// RaftexampleName is the name of the command that emulates raftexample's command line. The program
// also runs that command when it is invoked under this name.
const RaftexampleName = "raftexample"

// AliasFlag makes cmd accept the name that a flag had in earlier releases.
func AliasFlag(cmd *cobra.Command, released, current string) {
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == released {
			name = current
		}
		return pflag.NormalizedName(name)
	})
}
