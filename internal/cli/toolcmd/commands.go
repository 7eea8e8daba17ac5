package toolcmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "up", Section: program.Common, New: NewUpCommand},
	{Name: "inspect", Section: program.Recovery, New: NewInspectCommand},
	{Name: "hammer", Section: program.Tools, New: NewHammerCommand},
}
