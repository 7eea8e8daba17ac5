package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file has the rules for empty values and for "-" that all commands share. The tables name a
// command without its parents.

// emptyFlags lists the flags whose empty value has a meaning, as "command flag".
var emptyFlags = []string{
	// A quota for all keys, which requires a confirmation.
	"set prefix", "update prefix", "delete prefix",
	// "inspect state" only reads.
	"state prefix",
	// These discard the archive of an earlier run.
	"up archive", "up archive-key",
}

// emptyArguments lists the commands that check empty arguments themselves, because they take a key
// prefix, a value, or the arguments of another program.
var emptyArguments = []string{
	"get", "put", "del", "watch", "history", "diff", "undo", "du", "export", "grant-permission",
	"revoke-permission", "check", "config", "raftadmin",
}

// runsProgram lists the commands that run the program after "--", but also work without one. They
// also check empty arguments themselves.
var runsProgram = []string{"lock", "elect", "elector", "guard"}

// pathFlags and pathArguments list the flags, and the commands' first arguments, that name a file
// or a directory for which a standard stream is no substitute.
var (
	pathFlags = []string{
		"archive", "archive-key", "bundle", "cacert", "cert", "config-file", "data-dir", "dir",
		"env-file", "header-file", "key", "kubeconfig", "manifest", "plan-dir", "rebuild-from",
		"report", "wal-dir", "witness",
	}
	pathArguments = []string{"init", "guard", "disk", "inspect", "log", "state"}
)

// checkInput applies the rules to a command that has parsed line, and has the arguments args.
func checkInput(cmd *cobra.Command, line, args []string) error {
	// A member's flags keep etcd's meaning, and package config checks them.
	if cmd.DisableFlagParsing || cmd.Name() == cmdutil.RaftexampleName {
		return nil
	}
	if err := checkArguments(cmd, args); err != nil {
		return err
	}
	return flagcheck.Each(cmd.Flags(), line, func(flag *pflag.Flag, value string) error {
		switch {
		case value == "-" && slices.Contains(pathFlags, flag.Name):
			return errNoStream("--" + flag.Name)
		case mayBeEmpty(cmd, flag):
			return nil
		}
		return flagcheck.NotEmpty(flag, value)
	})
}

func checkArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && args[0] == "-" && slices.Contains(pathArguments, cmd.Name()) {
		return errNoStream(cmd.CommandPath())
	}
	if slices.Contains(runsProgram, cmd.Name()) {
		return flagcheck.CommandAfterDash(cmd.Flags())
	}
	if i := slices.Index(args, ""); i >= 0 && !slices.Contains(emptyArguments, cmd.Name()) {
		return usage.Errorf("argument %d is empty: specify a value (see %s --help)", i+1,
			cmd.CommandPath())
	}
	return nil
}

func mayBeEmpty(cmd *cobra.Command, flag *pflag.Flag) bool {
	// These commands accept a member's whole command line, and hide the flags that are not theirs.
	isMemberFlag := flag.Hidden && (cmd.Name() == "recover" || cmd.Name() == "network")
	return isMemberFlag || slices.Contains(emptyFlags, cmd.Name()+" "+flag.Name)
}

func errNoStream(name string) error {
	return usage.Errorf(`%s does not accept "-" for standard input or output: specify a path`, name)
}
