package runner

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// forgetfulVariable makes the test binary act as a kvorum that cannot restart from its own data.
const forgetfulVariable = "KVORUM_TRIAL_TEST_FORGETFUL"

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
	if os.Getenv(forgetfulVariable) != "" {
		fmt.Println(forgetful(os.Args[1:]))
		os.Exit(1)
	}
	testrun.SetParallel(6)
	os.Exit(m.Run())
}

// forgetful runs that server and returns the reason why it exits.
func forgetful(args []string) error {
	if args[0] == "--version" {
		fmt.Println("kvorum forgetful")
		os.Exit(0)
	}
	flags := flag.NewFlagSet("serve", flag.ContinueOnError)
	dir, at := flags.String("data-dir", "", ""), flags.String("listen-client-urls", "", "")
	for _, arg := range args[1:] {
		if name, _, _ := strings.Cut(arg, "="); flags.Lookup(name[2:]) != nil {
			if err := flags.Parse([]string{arg}); err != nil {
				return err
			}
		}
	}
	if _, err := os.Stat(filepath.Join(*dir, "member")); err == nil {
		return errors.New("the log ends before what was acknowledged")
	}
	u, err := url.Parse(*at)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", u.Host)
	if err != nil {
		return err
	}
	if _, err := kvorum.Open(kvorum.Config{
		DataDir: filepath.Join(*dir, "member"), ClientListeners: []net.Listener{l},
	}); err != nil {
		return err
	}
	fmt.Println("ready to serve client requests")
	select {}
}

// TestFailedRecoveryIsAViolation checks that a member that cannot restart causes a violation and
// ends the run.
func TestFailedRecoveryIsAViolation(t *testing.T) {
	testrun.RequireE2E(t)
	if testrun.InSubprocess(t, nil) {
		return
	}
	t.Setenv(forgetfulVariable, "yes")
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("KVORUM_INSECURE_SKIP_TLS_VERIFY", "true") // meant for another cluster, which uses TLS
	out, err := try(t, "--lab="+os.Args[0], "--lab-size=1", "--faults=kill",
		"--fault-every=1s", "--duration=10m", "--warm-up=0", "--clients=2", "--keys=10", "--verify")
	if exit := (procgroup.ExitError{}); !errors.As(err, &exit) || exit.Status != ExitViolation {
		t.Errorf("got %v, want exit status %d", err, ExitViolation)
	}
	if !strings.Contains(out, "VIOLATION recovery: m1 was killed, and did not recover") ||
		!strings.Contains(out, "the log ends before what was acknowledged") ||
		!strings.Contains(out, "The members' data and logs are in ") ||
		strings.Contains(out, "checks passed: ") {
		t.Error(out)
	}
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
