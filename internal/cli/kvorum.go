package cli

import (
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/cli/backupcmd"
	"github.com/kvorum/kvorum/internal/cli/checkcmd"
	"github.com/kvorum/kvorum/internal/cli/ctl"
	"github.com/kvorum/kvorum/internal/cli/migratecmd"
	"github.com/kvorum/kvorum/internal/cli/program"
	"github.com/kvorum/kvorum/internal/cli/servecmd"
	"github.com/kvorum/kvorum/internal/cli/toolcmd"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
)

// Kvorum is the executable with all commands. The order of the groups is that of their common
// commands in the help.
var Kvorum = &program.Program{
	Name:  "kvorum",
	Short: "A strongly consistent, distributed key-value store",
	Long: `Kvorum is a strongly consistent key-value store with the etcd v3 API and a REST API.
Exit status: 1 no, 2 usage error, 4 unavailable, 5 denied; see "kvorum help exit-status".`,
	Example: `  kvorum up
  kvorum put greeting hello
  kvorum get greeting
  kvorum status`,
	Commands: slices.Concat(toolcmd.Commands, servecmd.Commands, ctl.Kvorumctl.Commands,
		backupcmd.Commands, checkcmd.Commands, migratecmd.Commands),
	IsMemberFlag: func(name string) bool { return config.Lookup(name) != nil },
}

// Main runs the command line of this process, and exits.
func Main() {
	if args := Kvorum.CommandLine(os.Args); Kvorum.RunsMember(args) {
		if config.KernelTuning(args[1:], os.Environ()) {
			daemon.RelaxTimers()
		}
		daemon.AbortOnPanic()
	}
	Kvorum.Main()
}
