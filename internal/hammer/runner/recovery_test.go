package runner

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// goneVariable makes the test binary report a violation to a closed pipe.
const goneVariable = "KVORUM_TRIAL_TEST_GONE"

func TestMain(m *testing.M) {
	if os.Getenv(goneVariable) != "" {
		defer procgroup.CatchBrokenPipe()()
		broken := &checker.Verdict{Violations: []*checker.Violation{{}}}
		res := &Result{Runs: []*Run{{Result: &hammer.Result{}, Verdict: broken}}}
		if exit := (procgroup.ExitError{}); errors.As(res.report(os.Stdout, os.Stdout, "text", ""),
			&exit) {
			os.Exit(exit.Status)
		}
		os.Exit(1)
	}
	testrun.SetParallel(6)
	os.Exit(m.Run())
}

// TestUnresponsiveClusterIsInconclusive checks that verification is promptly reported as
// inconclusive if the cluster is down after the load.
func TestUnresponsiveClusterIsInconclusive(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port, err := l.(*net.TCPListener).File() // keep the port reserved after the member has stopped
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	m, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir(), ClientListeners: []net.Listener{l}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	f := &Flags{}
	var out strings.Builder
	cmd := &cobra.Command{Use: "hammer"}
	f.Add(cmd)
	if err := cmd.ParseFlags([]string{
		"--endpoints", l.Addr().String(), "--duration", "2s", "--keys", "10", "--clients", "2",
		"--warm-up", "0", "--verify", "--timeout", "1m",
	}); err != nil {
		t.Fatal(err)
	}
	f.load.Tell = func(hammer.Interval) { _ = m.Close() }
	err = f.Run(t.Context(), "version", &out, &out)
	if !errors.Is(err, errInconclusive) ||
		!strings.Contains(out.String(), "INCONCLUSIVE: ") ||
		strings.Contains(out.String(), "checks passed: ") {
		t.Errorf("%v: %s", err, out.String())
	}
}
