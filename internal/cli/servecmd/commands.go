package servecmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "init", Section: program.Common, New: NewInitCommand},
	{Name: "serve", Section: program.Common, New: NewServeCommand},
	{Name: "etcd", Section: program.Common, New: NewEtcdCommand, Multicall: true},
	{Name: "recover", Section: program.Administration, New: NewRecoverCommand},
	{Name: "set-aside", Section: program.Recovery, New: NewSetAsideCommand},
	{Name: "conflict", Section: program.Recovery, New: NewConflictCommand},
	{Name: "raftexample", Section: program.Tools, New: NewRaftexampleCommand, Multicall: true},
}
