package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// supervisorArg, as the first argument, runs this program as the supervisor of one test.
const supervisorArg = "keep-one-test"

// supervisor returns a command that re-executes this program in new namespaces to run one test. Any
// processes that the test leaves behind exit with it.
func supervisor(ctx context.Context, args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, append([]string{supervisorArg}, args...)...)
	cmd.SysProcAttr = sandboxAttr()
	return cmd, nil
}

// supervise runs the test and returns its exit status.
func supervise(args []string) int {
	if err := setUpSandbox(); err != nil {
		fmt.Fprintln(os.Stderr, "etcdsuite:", err)
		return 1
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	err := cmd.Run()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.Exited() {
		return exit.ExitCode()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcdsuite:", err)
		return 1
	}
	return 0
}
