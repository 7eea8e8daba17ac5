package backupcmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// newMemberFlags are the flags of kvorum serve that identify the member whose data directory is
// created.
var newMemberFlags = []string{
	"name", "data-dir", "initial-cluster", "initial-advertise-peer-urls", "initial-cluster-token",
	"memory-budget", "wal-dir",
}

// addNewMemberFlags adds newMemberFlags to cmd. The returned function reads them and the
// environment as kvorum serve does.
func addNewMemberFlags(cmd *cobra.Command) func() (*config.Config, member.Config, error) {
	for _, f := range config.Flags() {
		for _, name := range newMemberFlags {
			if f.Name == name {
				cmd.Flags().String(f.Name, f.Default, f.Help)
			}
		}
	}
	flagcheck.MarkPath(cmd.Flags(), "data-dir", "wal-dir")
	return func() (*config.Config, member.Config, error) {
		var args []string
		for _, name := range newMemberFlags {
			if f := cmd.Flags().Lookup(name); f.Changed {
				args = append(args, "--"+name+"="+f.Value.String())
			}
		}
		flags, err := config.LoadFlags(config.Serve, args)
		if err != nil {
			return nil, member.Config{}, &usage.Error{Err: err}
		}
		configured, err := config.CommandConfig(flags)
		if err != nil {
			return nil, member.Config{}, err
		}
		if !cmd.Flags().Changed("wal-dir") { // the environment may be that of a running member
			configured.Server.LogDir = ""
		}
		return flags, configured.Server, nil
	}
}
