package raftadmincmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "raftadmin", Section: program.Tools, New: NewRaftadminCommand, Multicall: true},
}
