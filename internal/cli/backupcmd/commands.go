package backupcmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "snapshot", Section: program.Administration, New: NewSnapshotCommand},
	{Name: "archive", Section: program.Administration, New: NewArchiveCommand},
	{Name: "restore", Section: program.Administration, New: NewRestoreCommand},
}
