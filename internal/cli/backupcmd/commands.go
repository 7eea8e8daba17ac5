package backupcmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/admincmd"
	"github.com/kvorum/kvorum/internal/cli/backupcmd/backfill"
	"github.com/kvorum/kvorum/internal/cli/keycmd"
	"github.com/kvorum/kvorum/internal/cli/keycmd/cdc"
	"github.com/kvorum/kvorum/internal/cli/program"
	"github.com/kvorum/kvorum/internal/cli/snapshotcmd"
	"github.com/kvorum/kvorum/replica/witness"
)

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "archive", Section: program.Administration, New: NewArchiveCommand},
	{Name: "restore", Section: program.Administration, New: NewRestoreCommand},
	// These replace the commands of kvorumctl.
	{Name: "snapshot", New: newSnapshotCommand},
	{Name: "changes", New: newChangesCommand},
	{Name: "witness", New: newWitnessCommand},
}

func newSnapshotCommand() *cobra.Command {
	cmd := snapshotcmd.NewSnapshotCommand()
	cmd.AddCommand(newSnapshotRestoreCommand())
	return cmd
}

func newChangesCommand() *cobra.Command {
	cmd := keycmd.NewChangesCommandWith(cdc.Flags{OpenArchive: backfill.Open})
	cmd.Example += "\n  kvorum changes --to - --rev 1 --archive /mnt/backup/kvorum"
	return cmd
}

func newWitnessCommand() *cobra.Command {
	cmd := admincmd.NewWitnessCommand()
	admincmd.AddWitnessLocationCommands(cmd, witness.Provider{}.Resolve)
	return cmd
}
