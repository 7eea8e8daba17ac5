package main

import (
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/spf13/cobra"
)

// newRootCommand builds the command tree.
func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "kvorum",
		Short: "A strongly consistent, distributed key-value store",
		Long: `Kvorum is a strongly consistent key-value store, replicated with Raft. It serves the etcd v3 API and
a REST API.

Start a local three-member cluster with "kvorum up", or a single member with "kvorum serve".

Exit status: 0 on success, 1 on failure, 2 on a usage error.`,
		Example: `  kvorum up
  kvorum put greeting hello
  kvorum get greeting
  kvorum status`,
		Version:       daemon.ReadBuild().String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          suggest.Commands,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(suggest.Flag)
	root.AddCommand(
		newServeCommand(),
		newEtcdCommand(),
		newRaftexampleCommand(),
		newUpCommand(),
		newGetCommand(),
		newWatchCommand(),
		newHistoryCommand(),
		newChangesCommand(),
		newPutCommand(),
		newDelCommand(),
		newTxnCommand(),
		newSubtreeCommand(),
		newLeaseCommand(),
		newLockCommand(),
		newElectCommand(),
		newElectorCommand(),
		newStatusCommand(),
		newTopCommand(),
		newMemberCommand(),
		newWitnessCommand(),
		newLeaderCommand(),
		newMoveLeaderCommand(),
		newRaftadminCommand(),
		newCompactCommand(),
		newDefragCommand(),
		newHashKVCommand(),
		newAlarmCommand(),
		newQuotaCommand(),
		newUserCommand(),
		newRoleCommand(),
		newAuthCommand(),
		newSnapshotCommand(),
		newImportCommand(),
		newArchiveCommand(),
		newRestoreCommand(),
		newRecoverCommand(),
		newConflictCommand(),
		newInspectCommand(),
		newMigrateCommand(),
		newForgetEtcdCommand(),
		newRollbackToEtcdCommand(),
		newCheckCommand(),
		newHammerCommand(),
		newSimCommand(),
		newVersionCommand(),
	)
	addGroups(root)
	root.SetHelpCommand(newHelpCommand())
	return root
}

// groups assigns the commands to the headings of the help text.
var groups = []struct{ title, commands string }{
	{"Server Commands:", "up serve etcd raftexample"},
	{"Key-Value and Coordination Commands:",
		"get put del txn subtree watch history changes lease lock elect elector"},
	{"Cluster Administration Commands:",
		"status top member witness leader move-leader raftadmin alarm quota user role auth"},
	{"Maintenance, Backup and Migration Commands:",
		"compact defrag hashkv snapshot import archive restore recover conflict inspect " +
			"forget-etcd rollback-to-etcd migrate"},
	{"Testing Commands:", "check hammer sim"},
}

func addGroups(root *cobra.Command) {
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(g.commands), cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
}

// newHelpCommand returns kvorum help. Unlike Cobra's default help command, it fails for an unknown
// command instead of printing unrelated help.
func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Help about any command",
		RunE: func(cmd *cobra.Command, args []string) error {
			about, rest, err := cmd.Root().Find(args)
			if err == nil && about.HasSubCommands() && len(rest) > 0 {
				err = about.ValidateArgs(rest)
			}
			if err != nil {
				return err
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
		ValidArgsFunction: func(
			cmd *cobra.Command, args []string, _ string,
		) (names []string, _ cobra.ShellCompDirective) {
			if about, _, err := cmd.Root().Find(args); err == nil {
				for _, sub := range about.Commands() {
					if sub.IsAvailableCommand() {
						names = append(names, sub.Name()+"\t"+sub.Short)
					}
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	}
}
