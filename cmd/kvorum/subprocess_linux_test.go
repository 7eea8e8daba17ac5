package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// startProgram runs the test binary as kvorum, and returns its standard output.
func startProgram(t *testing.T, args ...string) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), beProgramEnv+"=1")
	out, err := cmd.StdoutPipe()
	must(t)(nil, err)
	cmd.Stderr = cmd.Stdout
	must(t)(nil, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return cmd, bufio.NewReader(out)
}

func TestGuardedCommandDoesNotOutliveTheGuard(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		guard, out := startProgram(t, "elector", "guard", filepath.Join(t.TempDir(), "token"), "1",
			"--", "sh", "-c", "(echo started; sleep 20 && echo survived) & wait")
		must(t)(out.ReadString('\n'))
		must(t)(nil, guard.Process.Signal(sig))
		if rest, _ := io.ReadAll(out); bytes.Contains(rest, []byte("survived")) {
			t.Errorf("%v: %s", sig, rest)
		}
	}
}

func TestClosedOutputReleasesTheLock(t *testing.T) {
	s := startServed(t, "http")
	for _, line := range []string{"lock job", "elect job me"} {
		closed, out, err := os.Pipe()
		must(t)(nil, err)
		must(t)(nil, closed.Close())
		cmd := exec.Command(os.Args[0], strings.Fields(line+" --ttl 600 --endpoints "+s.client)...)
		cmd.Env = append(os.Environ(), beProgramEnv+"=1")
		cmd.Stdout = out
		runErr := cmd.Run()
		must(t)(nil, out.Close())
		next := runLine(t, "", "lock", "--endpoints", s.client, "--nonblock", "job", "true")
		if runErr == nil || next.status != 0 {
			t.Fatalf("%s returned %v, and the next lock %v", line, runErr, next)
		}
	}
}

func TestMemberHidesSecretsFromDebugVars(t *testing.T) {
	s := newServe(t, t.TempDir())
	for _, command := range []string{
		"serve", "--name=default serve", "recover --start --yes --from=default",
	} {
		args := slices.Concat(strings.Fields(command), s.args[1:])
		member, log := startProgram(t, append(args, "--discovery-password=hush")...)
		waitFor(t, log, "serving client traffic")
		_, vars := httpDo(t, http.MethodGet, "http://"+s.client+"/debug/vars", "")
		if !strings.Contains(vars, `"--discovery-password=(hidden)"`) {
			t.Errorf("%s: %.500s", command, vars)
		}
		mustRun(t, nil, "put k v --endpoints "+s.client)
		must(t)(nil, member.Process.Signal(syscall.SIGTERM))
		must(t)(io.Copy(io.Discard, log))
	}
}

func TestChangesHidesSecretsFromProcessList(t *testing.T) {
	s := startServed(t, "http")
	mustRun(t, nil, "put k v --endpoints "+s.client)
	received := make(chan string, 100)
	consumer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		received <- r.URL.RawQuery + " " + r.Header.Get("X-Token")
	}))
	t.Cleanup(consumer.Close)
	feed, _ := startProgram(t, "changes", "--endpoints", s.client, "--rev=1",
		"--to", consumer.URL+"/?key=secret", "--header=X-Token: secret")
	if got := <-received; got != "key=secret secret" {
		t.Errorf("the consumer received %q", got)
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", feed.Process.Pid))
	if err != nil || bytes.Contains(line, []byte("secret")) {
		t.Errorf("the command line is %q, %v", line, err)
	}
}
