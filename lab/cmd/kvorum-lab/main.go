// Command kvorum-lab tests Kvorum from outside.
package main

import (
	"context"
	"io"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/procgroup"
)

func main() {
	ctx := procgroup.SignalContext(os.Interrupt, syscall.SIGTERM)
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line and returns the exit status.
func run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	root := &cobra.Command{Use: "kvorum-lab", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(newSimCommand(), newHammerCommand())
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	return cmdutil.Report(errOut, root.ExecuteContext(ctx))
}
