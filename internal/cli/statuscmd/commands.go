package statuscmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "status", Section: program.Common, New: NewStatusCommand},
	{Name: "top", Section: program.Maintenance, New: NewTopCommand},
}
