package leasecmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "lease", Section: program.Common, New: NewLeaseCommand},
	{Name: "lock", Section: program.Common, New: NewLockCommand},
	{Name: "elect", Section: program.Common, New: NewElectCommand},
	{Name: "elector", Section: program.Tools, New: NewElectorCommand},
}
