package main

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// exitTimeout is the time that a command without cleanup has to return after the first signal.
const exitTimeout = 3 * time.Second

// commandsWithCleanup names the commands, or their parents, that have to stop members or child
// processes, release locks, or leave files consistent. Only a second signal interrupts that work.
var commandsWithCleanup = []string{
	"serve", etcdName, raftexampleName, "up", "lock", "elect", "elector", "changes", "check",
	"hammer", "raftadmin", "recover", "conflict", "rollback-to-etcd",
	"forget-etcd", "save", "verify",
}

// exitAfterTimeout is called after the first signal. It terminates a command that does not notice
// the cancellation of its context, for example because it is blocked on a pipe. It prints nothing,
// since standard error may be that pipe.
func exitAfterTimeout(args []string) {
	time.AfterFunc(exitTimeout, func() {
		if cmd, _, _ := newRootCommand().Find(args); !hasCleanup(cmd) {
			os.Exit(exitFailure)
		}
	})
}

func hasCleanup(cmd *cobra.Command) bool {
	return cmd != nil &&
		(slices.Contains(commandsWithCleanup, cmd.Name()) || hasCleanup(cmd.Parent()))
}

// exitIfCanceled is like exitAfterTimeout for one phase of a command, which ends with stop.
func exitIfCanceled(ctx context.Context) (stop func()) {
	ended := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		select {
		case <-ended:
		case <-time.After(exitTimeout):
			os.Exit(exitFailure)
		}
	})
	return func() {
		unregister()
		close(ended)
	}
}

// interruptible wraps a command that only reads files and does not use its context.
func interruptible(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		_, err := procgroup.Interruptible(cmd.Context(), func() (any, error) {
			return nil, run(cmd, args)
		})
		return err
	}
}
