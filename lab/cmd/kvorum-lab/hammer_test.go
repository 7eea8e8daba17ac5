package main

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

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/hammer/runner"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestProgramOf checks that executables are identified by their --version output.
func TestProgramOf(t *testing.T) {
	dir := t.TempDir()
	for output, want := range map[string]string{
		"etcd Version: 3.7.3": "/program", "kvorum 1.0 (go)": "/program serve", "nginx": "",
	} {
		path := filepath.Join(dir, "program")
		if err := os.WriteFile(path, []byte("#!/bin/sh\necho '"+output+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		line, err := programOf(t.Context(), path)
		got := strings.TrimPrefix(strings.Join(line, " "), dir)
		if got != want || want == "" && (!errors.As(err, new(*usage.Error)) ||
			!strings.Contains(err.Error(), output)) {
			t.Errorf("%s: %+v, %v", output, line, err)
		}
	}
	if _, err := programOf(t.Context(), filepath.Join(dir, "none")); !errors.As(err,
		new(*usage.Error)) {
		t.Errorf("a missing executable: %v", err)
	}
}

func runHammer(t *testing.T, args ...string) (output string, status int) {
	var out strings.Builder
	status = lab.Run(t.Context(), append([]string{"hammer"}, args...), nil, &out, &out)
	return out.String(), status
}

func TestHammerUsageErrors(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for args, want := range map[string]string{
		"":              "--server",
		"--members=10":  "expected 1 to 9",
		"--faults=fire": "a whole group (process, network, disk)",
		"--endpoints=x": "--endpoints",
		"fire":          "fire",
	} {
		out, status := runHammer(t, strings.Fields(args)...)
		if status == 0 || !strings.Contains(out, want) {
			t.Errorf("%q: exit status %d, want an error with %q: %s", args, status, want, out)
		}
	}
}

func TestMain(m *testing.M) {
	if os.Getenv(forgetfulVariable) != "" {
		fmt.Println(forgetful(os.Args[1:]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// forgetfulVariable makes the test binary act as a kvorum that cannot restart from its own data.
const forgetfulVariable = "KVORUM_TRIAL_TEST_FORGETFUL"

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
	out, status := runHammer(t, "--server="+os.Args[0], "--members=1", "--faults", "kill",
		"--fault-every=1s", "--duration=10m", "--warm-up=0", "--clients=2", "--keys=10", "--verify",
		"--timeout=1m")
	if status != runner.ExitViolation {
		t.Errorf("got exit status %d, want %d", status, runner.ExitViolation)
	}
	if !strings.Contains(out, "VIOLATION recovery: m1 was killed, and did not recover") ||
		!strings.Contains(out, "the log ends before what was acknowledged") ||
		!strings.Contains(out, "The members' data and logs are in ") ||
		strings.Contains(out, "checks passed: ") {
		t.Error(out)
	}
}

func TestRunWithoutAFaultFails(t *testing.T) {
	testrun.RequireE2E(t)
	if testrun.InSubprocess(t, nil) {
		return
	}
	t.Setenv(forgetfulVariable, "yes")
	t.Setenv("TMPDIR", t.TempDir())
	out, status := runHammer(t, "--server="+os.Args[0], "--members=1", "--faults=kill",
		"--fault-every=1h", "--total=10", "--warm-up=0", "--clients=2", "--keys=10", "--timeout=1m")
	if status != 1 || !strings.Contains(out, "no fault was injected") {
		t.Errorf("exit status %d: %s", status, out)
	}
}
