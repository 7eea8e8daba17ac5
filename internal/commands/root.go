package commands

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/commands/admincmd"
	"github.com/kvorum/kvorum/internal/commands/backupcmd"
	"github.com/kvorum/kvorum/internal/commands/cmdutil"
	"github.com/kvorum/kvorum/internal/commands/keycmd"
	"github.com/kvorum/kvorum/internal/commands/leasecmd"
	"github.com/kvorum/kvorum/internal/commands/migratecmd"
	"github.com/kvorum/kvorum/internal/commands/servecmd"
	"github.com/kvorum/kvorum/internal/commands/statuscmd"
	"github.com/kvorum/kvorum/internal/commands/toolcmd"
	"github.com/kvorum/kvorum/internal/node/daemon"
)

// NewRootCommand builds the command tree. It does not use Cobra's templates, because they disable
// the linker's removal of unused methods.
func NewRootCommand() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "kvorum",
		Short: "A strongly consistent, distributed key-value store",
		Long: `Kvorum is a strongly consistent key-value store with the etcd v3 API and a REST API.
Exit status: 0 on success, 1 on failure, 2 on a usage error.`,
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
			return suggest.Commands(cmd, args)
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
	root.SetFlagErrorFunc(suggest.Flag)
	root.SetUsageFunc(usageOfRoot)
	root.SetHelpCommand(newHelpCommand())
	root.AddCommand(
		toolcmd.NewUpCommand(),
		servecmd.NewInitCommand(),
		servecmd.NewServeCommand(),
		servecmd.NewEtcdCommand(),
		statuscmd.NewStatusCommand(),
		keycmd.NewGetCommand(),
		keycmd.NewPutCommand(),
		keycmd.NewDelCommand(),
		keycmd.NewTxnCommand(),
		keycmd.NewWatchCommand(),
		leasecmd.NewLeaseCommand(),
		leasecmd.NewLockCommand(),
		leasecmd.NewElectCommand(),
		admincmd.NewMemberCommand(),
		admincmd.NewMoveLeaderCommand(),
		admincmd.NewAlarmCommand(),
		admincmd.NewCompactCommand(),
		admincmd.NewDefragCommand(),
		backupcmd.NewSnapshotCommand(),
		admincmd.NewUserCommand(),
		admincmd.NewRoleCommand(),
		admincmd.NewAuthCommand(),
		statuscmd.NewCheckCommand(),
		newVersionCommand(),
	)
	addGroup(root, newKeysCommand(),
		keycmd.NewHistoryCommand, keycmd.NewChangesCommand, keycmd.NewSubtreeCommand,
		keycmd.NewQuotaCommand)
	addGroup(root, admincmd.NewClusterCommand(), statuscmd.NewTopCommand, admincmd.NewLeaderCommand,
		admincmd.NewWitnessCommand,
		admincmd.NewHashKVCommand, servecmd.NewRecoverCommand, servecmd.NewSetAsideCommand,
		servecmd.NewConflictCommand)
	addGroup(root, backupcmd.NewArchiveCommand(), backupcmd.NewRestoreCommand)
	addGroup(root, migratecmd.NewMigrateCommand(),
		backupcmd.NewImportCommand, migratecmd.NewForgetEtcdCommand,
		migratecmd.NewRollbackToEtcdCommand)
	addGroup(root, newToolsCommand(), toolcmd.NewInspectCommand, toolcmd.NewHammerCommand,
		toolcmd.NewSimCommand,
		leasecmd.NewElectorCommand, toolcmd.NewRaftadminCommand, servecmd.NewRaftexampleCommand)
	return root
}

func newKeysCommand() *cobra.Command {
	return cmdutil.NewParentCommand("keys", "Key history, change data capture, subtrees and quotas",
		`Show the history of a key, stream changes, and move or limit the keys under a prefix. Each of these
commands also works without "keys".`,
		`  kvorum keys history greeting
  kvorum keys quota list`)
}

func newToolsCommand() *cobra.Command {
	return cmdutil.NewParentCommand(cmdutil.ToolsName,
		"Offline inspection, load tests, the elector and Raft tools",
		`Inspect a data directory, test a cluster, or run a program that accompanies an application. Each of
these commands also works without "tools".`,
		`  kvorum tools inspect /var/lib/kvorum/data
  kvorum tools hammer`)
}

// AliasAnnotation is set on a command that addGroup has also added at the top level.
const AliasAnnotation = "top-level alias"

// addGroup adds group to root, and commands to group. Each command also gets a hidden top-level
// alias. Cobra's aliases cannot cross levels, so the alias is a second instance.
func addGroup(root, group *cobra.Command, commands ...func() *cobra.Command) {
	root.AddCommand(group)
	for _, newCommand := range commands {
		cmd, alias := newCommand(), newCommand()
		cmd.Annotations, alias.Hidden = map[string]string{AliasAnnotation: alias.Name()}, true
		group.AddCommand(cmd)
		root.AddCommand(alias)
		replaceInExamples(cmd, alias.CommandPath(), cmd.CommandPath())
	}
}

// replaceInExamples replaces a text in the examples of cmd and of all commands below it.
func replaceInExamples(cmd *cobra.Command, from, to string) {
	cmd.Example = strings.ReplaceAll(cmd.Example, from, to)
	for _, sub := range cmd.Commands() {
		replaceInExamples(sub, from, to)
	}
}
