package testrun

import (
	"flag"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

var program = flag.String("h2spec", "",
	"path of the h2spec program; see make suite NAME=test-http2")

// RequireH2Spec skips the test unless -h2spec is set.
func RequireH2Spec(t *testing.T) {
	t.Helper()
	if *program == "" {
		t.Skip("SKIPPED: pass -args -h2spec=PROGRAM, or run make suite NAME=test-http2")
	}
}

// RunH2Spec runs all cases against a loopback address, and fails the test unless all of them pass.
// more holds extra h2spec flags, such as those for TLS.
func RunH2Spec(t *testing.T, address net.Addr, more ...string) {
	t.Helper()
	// Use a long timeout, so that a slow response is not mistaken for a missing one.
	args := append([]string{
		"-h", "127.0.0.1", "-p", strconv.Itoa(address.(*net.TCPAddr).Port), "-o", "10",
	}, more...)
	out, err := exec.CommandContext(t.Context(), *program, args...).CombinedOutput()
	if _, failures, found := strings.Cut(string(out), "Failures:"); found {
		out = []byte(failures)
	}
	if err != nil || !strings.Contains(string(out), "145 tests, 145 passed") {
		t.Errorf("%v\n%s", err, out)
	}
	t.Log(string(out[max(0, len(out)-80):]))
}
