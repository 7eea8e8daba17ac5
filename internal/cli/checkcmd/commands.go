package checkcmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "check", Section: program.Administration, New: NewCheckCommand},
}
