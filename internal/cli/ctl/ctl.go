package ctl

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cli/admincmd"
	"github.com/kvorum/kvorum/internal/cli/keycmd"
	"github.com/kvorum/kvorum/internal/cli/leasecmd"
	"github.com/kvorum/kvorum/internal/cli/program"
	"github.com/kvorum/kvorum/internal/cli/raftadmincmd"
	"github.com/kvorum/kvorum/internal/cli/snapshotcmd"
	"github.com/kvorum/kvorum/internal/cli/statuscmd"
)

// missing lists the commands and flags that only kvorum has. "make generate" writes it, and a test
// compares it with the two command trees.
//
//go:embed missing.txt
var missing string

// Kvorumctl is the executable with the client commands.
var Kvorumctl = &program.Program{
	Name:  "kvorumctl",
	Short: "The command-line client of Kvorum",
	Long: `kvorumctl is the client of Kvorum. To run a member or open its data, use kvorum.
Exit status: 1 no, 2 usage error, 4 unavailable, 5 denied; see "kvorumctl help exit-status".`,
	Example: `  kvorumctl put greeting hello
  kvorumctl get greeting
  kvorumctl status`,
	Commands: slices.Concat(statuscmd.Commands, keycmd.Commands, leasecmd.Commands,
		admincmd.Commands, snapshotcmd.Commands, raftadmincmd.Commands),
	Missing: strings.FieldsFunc(missing, func(r rune) bool { return r == '\n' || r == '\r' }),
}
