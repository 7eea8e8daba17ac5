package main

import (
	"context"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// The times that a command has to return after the first signal.
const (
	defaultExitTimeout = 3 * time.Second
	cleanupTimeout     = time.Minute
	noExitTimeout      = time.Duration(math.MaxInt64)
)

// exitTimeout returns the timeout of a command, which its subcommands inherit.
func exitTimeout(cmd *cobra.Command) time.Duration {
	for ; cmd != nil; cmd = cmd.Parent() {
		switch cmd.Name() {
		// These wait for members or child processes to stop, with their own timeouts.
		case "serve", etcdName, raftexampleName, "up", "lock", "elect", "elector", "hammer":
			return noExitTimeout
		// These save a position, or finish or remove files.
		case "changes", "check", "raftadmin", "recover", "conflict", "rollback-to-etcd",
			"forget-etcd", "save", "set-aside", "verify":
			return cleanupTimeout
		}
	}
	return defaultExitTimeout
}

// exitAfterTimeout is called after the first signal. It terminates a command that does not notice
// the cancellation of its context, for example because it is blocked on a pipe. It prints nothing,
// since standard error may be that pipe.
func exitAfterTimeout(args []string) {
	time.Sleep(defaultExitTimeout) // nearly every process has exited by then
	cmd, _, _ := newRootCommand().Find(args)
	time.Sleep(exitTimeout(cmd) - defaultExitTimeout)
	os.Exit(exitFailure)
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

// exitIfCanceled is like exitAfterTimeout for one phase of a command, which ends with stop.
func exitIfCanceled(ctx context.Context) (stop func()) {
	ended := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		select {
		case <-ended:
		case <-time.After(defaultExitTimeout):
			os.Exit(exitFailure)
		}
	})
	return func() {
		unregister()
		close(ended)
	}
}
