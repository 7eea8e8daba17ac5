package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/admincmd"
	"github.com/kvorum/kvorum/internal/cli/backupcmd"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/keycmd"
	"github.com/kvorum/kvorum/internal/cli/leasecmd"
	"github.com/kvorum/kvorum/internal/cli/migratecmd"
	"github.com/kvorum/kvorum/internal/cli/servecmd"
	"github.com/kvorum/kvorum/internal/cli/statuscmd"
	"github.com/kvorum/kvorum/internal/cli/toolcmd"
	"github.com/kvorum/kvorum/internal/node/daemon"
)

// commands maps the names of the top-level commands to their constructors.
var commands = map[string]func() *cobra.Command{
	"up":               toolcmd.NewUpCommand,
	"init":             servecmd.NewInitCommand,
	"serve":            servecmd.NewServeCommand,
	"etcd":             servecmd.NewEtcdCommand,
	"status":           statuscmd.NewStatusCommand,
	"get":              keycmd.NewGetCommand,
	"put":              keycmd.NewPutCommand,
	"del":              keycmd.NewDelCommand,
	"txn":              keycmd.NewTxnCommand,
	"watch":            keycmd.NewWatchCommand,
	"lease":            leasecmd.NewLeaseCommand,
	"lock":             leasecmd.NewLockCommand,
	"elect":            leasecmd.NewElectCommand,
	"member":           admincmd.NewMemberCommand,
	"cluster":          admincmd.NewClusterCommand,
	"alarm":            admincmd.NewAlarmCommand,
	"compact":          admincmd.NewCompactCommand,
	"defrag":           admincmd.NewDefragCommand,
	"snapshot":         backupcmd.NewSnapshotCommand,
	"archive":          backupcmd.NewArchiveCommand,
	"migrate":          migratecmd.NewMigrateCommand,
	"user":             admincmd.NewUserCommand,
	"role":             admincmd.NewRoleCommand,
	"auth":             admincmd.NewAuthCommand,
	"check":            statuscmd.NewCheckCommand,
	"version":          newVersionCommand,
	"history":          keycmd.NewHistoryCommand,
	"diff":             keycmd.NewDiffCommand,
	"undo":             keycmd.NewUndoCommand,
	"changes":          keycmd.NewChangesCommand,
	"subtree":          keycmd.NewSubtreeCommand,
	"quota":            keycmd.NewQuotaCommand,
	"du":               keycmd.NewDuCommand,
	"top":              statuscmd.NewTopCommand,
	"leader":           admincmd.NewLeaderCommand,
	"move-leader":      admincmd.NewMoveLeaderCommand,
	"witness":          admincmd.NewWitnessCommand,
	"hashkv":           admincmd.NewHashKVCommand,
	"recover":          servecmd.NewRecoverCommand,
	"set-aside":        servecmd.NewSetAsideCommand,
	"conflict":         servecmd.NewConflictCommand,
	"restore":          backupcmd.NewRestoreCommand,
	"forget-etcd":      migratecmd.NewForgetEtcdCommand,
	"rollback-to-etcd": migratecmd.NewRollbackToEtcdCommand,
	"inspect":          toolcmd.NewInspectCommand,
	"hammer":           toolcmd.NewHammerCommand,
	"elector":          leasecmd.NewElectorCommand,
	"raftadmin":        toolcmd.NewRaftadminCommand,
	"raftexample":      servecmd.NewRaftexampleCommand,
}

// NewRootCommand builds the whole command tree.
func NewRootCommand() *cobra.Command {
	root := newBareRoot()
	for _, build := range commands {
		root.AddCommand(build())
	}
	return root
}

// newRootFor builds the part of the command tree that a command line needs. The whole tree takes
// longer to build than a short command takes to send its request.
func newRootFor(args []string) *cobra.Command {
	if len(args) == 0 || commands[args[0]] == nil {
		return NewRootCommand()
	}
	root := newBareRoot()
	root.AddCommand(commands[args[0]]())
	if cmd, rest, _ := root.Find(args); cmd.HasSubCommands() && len(rest) > 0 {
		// The error for an unknown subcommand suggests commands from the whole tree.
		return NewRootCommand()
	}
	return root
}

// newBareRoot builds the root command without subcommands. It does not use Cobra's templates,
// because they disable the linker's removal of unused methods.
func newBareRoot() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "kvorum",
		Short: "A strongly consistent, distributed key-value store",
		Long: `Kvorum is a strongly consistent key-value store with the etcd v3 API and a REST API.
Exit status: 1 no, 2 usage error, 4 unavailable, 5 denied; see "kvorum help exit-status".`,
		Example: `  kvorum up
  kvorum put greeting hello
  kvorum get greeting
  kvorum status`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args: func(cmd *cobra.Command, args []string) error {
			if version {
				return nil
			}
			return cmdutil.SuggestCommands(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !version {
				return cmd.Help()
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), daemon.ReadBuild())
			return err
		},
	}
	root.Flags().BoolVarP(&version, "version", "v", false, "version for kvorum")
	root.SetFlagErrorFunc(explainFlag)
	root.SetUsageFunc(usageOfRoot)
	root.SetHelpCommand(newHelpCommand())
	return root
}
