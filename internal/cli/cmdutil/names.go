package cmdutil

import (
	"path/filepath"
	"strings"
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

// RaftexampleName is the name of the command that emulates raftexample's command line. The program
// also runs that command when it is invoked under this name.
const RaftexampleName = "raftexample"
