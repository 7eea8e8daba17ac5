package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/node/daemon"
)

// newRootCommand builds the command tree. It does not use Cobra's templates, because they disable
// the linker's removal of unused methods.
func newRootCommand() *cobra.Command {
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
		newUpCommand(),
		newServeCommand(),
		newEtcdCommand(),
		newStatusCommand(),
		newGetCommand(),
		newPutCommand(),
		newDelCommand(),
		newTxnCommand(),
		newWatchCommand(),
		newLeaseCommand(),
		newLockCommand(),
		newElectCommand(),
		newMemberCommand(),
		newMoveLeaderCommand(),
		newAlarmCommand(),
		newCompactCommand(),
		newDefragCommand(),
		newSnapshotCommand(),
		newUserCommand(),
		newRoleCommand(),
		newAuthCommand(),
		newCheckCommand(),
		newVersionCommand(),
	)
	addGroup(root, newKeysCommand(),
		newHistoryCommand, newChangesCommand, newSubtreeCommand, newQuotaCommand)
	addGroup(root, newClusterCommand(), newTopCommand, newLeaderCommand, newWitnessCommand,
		newHashKVCommand, newRecoverCommand, newSetAsideCommand, newConflictCommand)
	addGroup(root, newArchiveCommand(), newRestoreCommand)
	addGroup(root, newMigrateCommand(),
		newImportCommand, newForgetEtcdCommand, newRollbackToEtcdCommand)
	addGroup(root, newToolsCommand(), newInspectCommand, newHammerCommand, newSimCommand,
		newElectorCommand, newRaftadminCommand, newRaftexampleCommand)
	return root
}

func newKeysCommand() *cobra.Command {
	return newParentCommand("keys", "Key history, change data capture, subtrees and quotas",
		`Show the history of a key, stream changes, and move or limit the keys under a prefix. Each of these
commands also works without "keys".`,
		`  kvorum keys history greeting
  kvorum keys quota list`)
}

// toolsName is the name of the group that contains raftexample.
const toolsName = "tools"

func newToolsCommand() *cobra.Command {
	return newParentCommand(toolsName, "Offline inspection, load tests, the elector and Raft tools",
		`Inspect a data directory, test a cluster, or run a program that accompanies an application. Each of
these commands also works without "tools".`,
		`  kvorum tools inspect /var/lib/kvorum/data
  kvorum tools hammer`)
}

// aliasAnnotation is set on a command that addGroup has also added at the top level.
const aliasAnnotation = "top-level alias"

// addGroup adds group to root, and commands to group. Each command also gets a hidden top-level
// alias. Cobra's aliases cannot cross levels, so the alias is a second instance.
func addGroup(root, group *cobra.Command, commands ...func() *cobra.Command) {
	root.AddCommand(group)
	for _, newCommand := range commands {
		cmd, alias := newCommand(), newCommand()
		cmd.Annotations, alias.Hidden = map[string]string{aliasAnnotation: alias.Name()}, true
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
