package main

import (
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/internal/cli"
)

// Kill members that a test has started when the test process dies. Members of kvorum up are
// excluded, because they exit on their own and the tests check that.
func init() {
	if os.Getenv(beProgramEnv) == "" || slices.Contains(os.Args, "--stop-with-stdin") {
		return
	}
	if cli.Kvorum.RunsMember(cli.Kvorum.CommandLine(os.Args)) {
		_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0)
	}
}
