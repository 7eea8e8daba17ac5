package cli

import (
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// The exit timeouts of commands that need longer.
const (
	cleanupTimeout = time.Minute
	noExitTimeout  = time.Duration(math.MaxInt64)
)

// exitTimeout returns the timeout of a command, which its subcommands inherit.
func exitTimeout(cmd *cobra.Command) time.Duration {
	for ; cmd != nil; cmd = cmd.Parent() {
		switch cmd.Name() {
		// These wait for members or child processes to stop, with their own timeouts.
		case "serve", cmdutil.EtcdName, cmdutil.RaftexampleName, "up", "lock", "elect", "elector",
			"hammer":
			return noExitTimeout
		// These save a position, or finish or remove files.
		case "changes", "check", "raftadmin", "recover", "conflict", "rollback-to-etcd",
			"forget-etcd", "save", "set-aside", "verify":
			return cleanupTimeout
		}
	}
	return cmdutil.DefaultExitTimeout
}

// exitAfterTimeout is called after the first signal. It terminates a command that does not notice
// the cancellation of its context, for example because it is blocked on a pipe. It prints nothing,
// since standard error may be that pipe.
func exitAfterTimeout(args []string) {
	time.Sleep(cmdutil.DefaultExitTimeout) // nearly every process has exited by then
	cmd, _, _ := NewRootCommand().Find(args)
	time.Sleep(exitTimeout(cmd) - cmdutil.DefaultExitTimeout)
	os.Exit(cmdutil.ExitFailure)
}
