package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// errUsage is returned for an invalid command line, after the problem has been printed.
var errUsage = errors.New("usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case errors.Is(err, errUsage):
		os.Exit(2)
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run runs the command that the first argument names. The default is productionCommand.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) > 0 {
		switch args[0] {
		case headlineCommand:
			return runHeadline(ctx, args[1:], stdout, stderr)
		case raftdemoCommand:
			return runRaftdemo(ctx, args[1:], stdout, stderr)
		case productionCommand:
			args = args[1:]
		}
	}
	return runProduction(ctx, args, stdout, stderr)
}
