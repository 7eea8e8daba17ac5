package backupcmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/server"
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
func addNewMemberFlags(cmd *cobra.Command) func() (*config.Config, server.Config, error) {
	for _, f := range config.Flags() {
		for _, name := range newMemberFlags {
			if f.Name == name {
				cmd.Flags().String(f.Name, f.Default, f.Help)
			}
		}
	}
	return func() (*config.Config, server.Config, error) {
		var args []string
		for _, name := range newMemberFlags {
			if f := cmd.Flags().Lookup(name); f.Changed {
				args = append(args, "--"+name+"="+f.Value.String())
			}
		}
		flags, err := config.LoadFlags(config.Serve, args)
		if err != nil {
			return nil, server.Config{}, &usage.Error{Err: err}
		}
		member, err := config.CommandConfig(flags)
		if err != nil {
			return nil, server.Config{}, err
		}
		if !cmd.Flags().Changed("wal-dir") { // the environment may be that of a running member
			member.Server.LogDir = ""
		}
		return flags, member.Server, nil
	}
}
