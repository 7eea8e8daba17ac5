package program

import (
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// The exit timeouts of commands that need longer.
const (
	CleanupTimeout = time.Minute
	NoExitTimeout  = time.Duration(math.MaxInt64)
)

// ExitTimeout returns the timeout of a command, which its subcommands inherit.
func ExitTimeout(cmd *cobra.Command) time.Duration {
	for ; cmd != nil; cmd = cmd.Parent() {
		switch {
		case cmdutil.Has(cmd, cmdutil.StopsItself), cmdutil.Has(cmd, cmdutil.RunsMember):
			return NoExitTimeout
		case cmdutil.Has(cmd, cmdutil.CleansUp):
			return CleanupTimeout
		}
	}
	return cmdutil.DefaultExitTimeout
}

// exitAfterTimeout is called after the first signal. It terminates a command that does not notice
// the cancellation of its context, for example because it is blocked on a pipe. It prints nothing,
// since standard error may be that pipe.
func (p *Program) exitAfterTimeout(args []string) {
	time.Sleep(cmdutil.DefaultExitTimeout) // nearly every process has exited by then
	cmd, _, _ := p.Root().Find(args)
	time.Sleep(ExitTimeout(cmd) - cmdutil.DefaultExitTimeout)
	os.Exit(cmdutil.ExitFailure)
}
