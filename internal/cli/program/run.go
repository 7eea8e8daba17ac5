package program

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Main runs the command line of this process, and exits.
func (p *Program) Main() {
	progname.Set(p.executable())
	args := p.CommandLine(os.Args)
	if !p.RunsMember(args) {
		delayFirstCollection()
	}
	os.Exit(p.RunUntilSignal(args, os.Stdin, os.Stdout, os.Stderr))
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
func (p *Program) RunUntilSignal(args []string, in io.Reader, out, errOut io.Writer) int {
	ctx := procgroup.SignalContext(os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { p.exitAfterTimeout(args) })
	return p.Run(ctx, args, in, out, errOut)
}

// Run executes one command line and returns the exit status.
func (p *Program) Run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	out, errOut = terminal.Escaping(out), terminal.Escaping(errOut)
	root := p.RootFor(args)
	root.SetArgs(args)
	root.PersistentPreRunE = func(cmd *cobra.Command, positional []string) error {
		return CheckInput(cmd, args, positional)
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
	if err != nil && p.RunsMember(args) {
		// A member sends no request on the caller's behalf, whatever has caused its failure.
		err = cmdutil.StatusError{Err: err, Status: cmdutil.ExitFailure}
	}
	return cmdutil.Report(errOut, p.restrictHint(cmd, err))
}

// restrictHint attaches a hint to err that mentions only flags that are usable with the failed
// command.
func (p *Program) restrictHint(cmd *cobra.Command, err error) error {
	if err == nil || cmd == nil || errors.As(err, new(cmdutil.HintedError)) {
		return err
	}
	hint := errhint.Usable(errhint.For(err), func(flag string) bool {
		return cmd.Flag(flag) != nil || p.IsMemberFlag != nil && p.IsMemberFlag(flag)
	})
	return cmdutil.HintedError{Err: err, Hint: hint}
}
