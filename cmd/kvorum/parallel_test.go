package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// parallelTests is the default of -parallel. The tests that use runInSubprocess mostly wait for
// timeouts, so it exceeds the number of cores of a small machine.
const parallelTests = 4

// firstPortEnv passes the first of its subprocessPorts ports to a subprocess.
const firstPortEnv = "KVORUM_TEST_FIRST_PORT"

const subprocessPorts = 500

// portRanges returns the queue of the first ports of the ranges that no subprocess uses.
var portRanges = sync.OnceValue(func() chan int {
	free := make(chan int, portCount/subprocessPorts)
	for _, i := range rand.Perm(cap(free)) {
		free <- firstPort + i*subprocessPorts
	}
	return free
})

// setUpParallelTests must be called before the flags are parsed.
func setUpParallelTests() error {
	if first, err := strconv.Atoi(os.Getenv(firstPortEnv)); err == nil {
		firstPort, portCount = first, subprocessPorts
	}
	return flag.Set("test.parallel", strconv.Itoa(parallelTests))
}

// runInSubprocess runs a top-level test in its own process, in parallel with other such tests. If
// it returns true, the test has run and the caller must return. With -run or -cover it returns
// false, and the test runs sequentially in this process.
//
// t.Parallel alone is not safe here. The tests change the environment and the working directory,
// and a child process of one test briefly inherits the listeners and file locks of all others.
func runInSubprocess(t *testing.T) bool {
	t.Helper()
	if flag.Lookup("test.run").Value.String() != "" || testing.CoverMode() != "" {
		return false
	}
	t.Parallel()
	first := <-portRanges()
	defer func() { portRanges() <- first }()
	self, err := os.Executable()
	must(t)(nil, err)
	accessLog := filepath.Join(t.TempDir(), "accesses")
	cmd := exec.CommandContext(t.Context(), self, "-test.v", "-test.run=^"+t.Name()+"$",
		fmt.Sprint("-test.short=", testing.Short()), "-test.testlogfile="+accessLog)
	if deadline, ok := t.Deadline(); ok { // time out first, so that the goroutines are reported
		timeout := max(time.Until(deadline)-10*time.Second, time.Second)
		cmd.Args = append(cmd.Args, "-test.timeout="+timeout.String())
	}
	cmd.Env = append(os.Environ(), fmt.Sprint(firstPortEnv, "=", first))
	cmd.WaitDelay = 5 * time.Second
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	must(t)(nil, err)
	repeatAccesses(readFile(t, accessLog))
	if strings.Contains(string(out), "--- SKIP: "+t.Name()+" (") {
		t.SkipNow()
	}
	if !strings.Contains(string(out), "--- PASS: "+t.Name()+" (") {
		t.Error("the subprocess did not run the test")
	}
	return true
}

// repeatAccesses accesses the files and variables in a subprocess's access log, so that the go
// command discards its cached test result when one of them changes.
func repeatAccesses(log string) {
	for line := range strings.SplitSeq(log, "\n") {
		switch operation, name, _ := strings.Cut(line, " "); operation {
		case "open", "stat":
			_, _ = os.Stat(name)
		case "getenv":
			_ = os.Getenv(name)
		}
	}
}
