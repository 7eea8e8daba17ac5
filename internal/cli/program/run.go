package cli

import (
	"context"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Main runs the command line of this process, and exits.
func Main() {
	args := slices.Clone(cmdutil.CommandLine(os.Args))
	if RunsMember(args) {
		if config.KernelTuning(args[1:], os.Environ()) {
			daemon.RelaxTimers()
		}
		daemon.AbortOnPanic()
	} else {
		delayFirstCollection()
	}
	os.Exit(RunUntilSignal(args, os.Stdin, os.Stdout, os.Stderr))
}

// delayFirstCollection lets a short command end without a garbage collection. The initialization
// of packages alone nearly fills the heap at which the runtime starts the first one.
func delayFirstCollection() {
	const startupPercent = 200
	if os.Getenv("GOGC") != "" {
		return
	}
	// Any object with a pointer will do: smaller ones share their memory, and may never be freed.
	runtime.AddCleanup(new(*int), func(usual int) {
		if current := debug.SetGCPercent(usual); current != startupPercent {
			debug.SetGCPercent(current) // the command has chosen its own
		}
	}, debug.SetGCPercent(startupPercent))
}

// RunUntilSignal is like Run, and cancels the command on SIGTERM or Ctrl-C.
func RunUntilSignal(args []string, in io.Reader, out, errOut io.Writer) int {
	ctx := procgroup.SignalContext(os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { exitAfterTimeout(args) })
	return Run(ctx, args, in, out, errOut)
}

// RunsMember reports whether args name a command that runs a member in this process.
func RunsMember(args []string) bool {
	return len(args) > 0 && slices.Contains([]string{"serve", cmdutil.EtcdName,
		cmdutil.RaftexampleName}, args[0])
}

// Run executes one command line and returns the exit status.
func Run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	out, errOut = terminal.Escaping(out), terminal.Escaping(errOut)
	root := newRootFor(args)
	root.SetArgs(args)
	root.PersistentPreRunE = func(cmd *cobra.Command, positional []string) error {
		return checkInput(cmd, args, positional)
	}
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	cmd, err := root.ExecuteContextC(ctx)
	if usage.Is(err) {
		if typeset := cmdutil.Typeset(args); typeset != "" {
			err = usage.Errorf("%w%s", err, typeset)
		}
	}
	if err != nil && RunsMember(args) {
		// A member sends no request on the caller's behalf, whatever has caused its failure.
		err = cmdutil.StatusError{Err: err, Status: cmdutil.ExitFailure}
	}
	return cmdutil.Report(errOut, restrictHint(cmd, err))
}
