package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

func main() {
	if procgroup.RunHelper(os.Args) {
		return
	}
	if args := commandLine(os.Args); runsMember(args) {
		if config.KernelTuning(args[1:], os.Environ()) {
			daemon.RelaxTimers()
		}
		daemon.AbortOnPanic()
	}
	ctx := procgroup.SignalContext(os.Interrupt, syscall.SIGTERM)
	args := slices.Clone(commandLine(os.Args))
	daemon.HideSecrets(os.Args)
	context.AfterFunc(ctx, func() { exitAfterTimeout(args) })
	os.Exit(run(ctx, args, os.Stdin, os.Stdout, os.Stderr))
}

// runsMember reports whether args name a command that runs a member in this process.
func runsMember(args []string) bool {
	if len(args) > 1 && args[0] == toolsName {
		return args[1] == raftexampleName
	}
	return len(args) > 0 && slices.Contains([]string{"serve", etcdName, raftexampleName}, args[0])
}

// commandLine returns the arguments for the root command. If the binary is invoked as etcd or
// raftexample, that name is prepended as the subcommand.
func commandLine(args []string) []string {
	switch name := strings.TrimSuffix(filepath.Base(args[0]), ".exe"); name {
	case etcdName, raftexampleName:
		return append([]string{name}, args[1:]...)
	}
	return args[1:]
}

// run executes one command line and returns the exit status.
func run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	out, errOut = terminal.Escaping(out), terminal.Escaping(errOut)
	root := newRootCommand()
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	cmd, err := root.ExecuteContextC(ctx)
	if typeset := suggest.Typeset(args); typeset != "" && errors.As(err, new(*usageError)) {
		err = usageErrorf("%w%s", err, typeset)
	}
	return report(errOut, restrictHint(cmd, err))
}
