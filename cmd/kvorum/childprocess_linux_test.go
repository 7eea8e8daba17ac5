package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// underLock returns a kvorum lock process that runs a shell script while it holds the lock "jobs".
func underLock(t *testing.T, s *served, ttl, text string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	run := exec.Command(program, "lock", "jobs", "--ttl="+ttl, "--endpoints="+s.client, "--", "sh",
		"-c", text)
	run.Env = append(os.Environ(), beProgramEnv+"=1")
	return run
}

// TestLockWaitsForTheWholeGroup terminates the lock command with each signal, including SIGKILL. By
// the time the next client holds the lock, the worker, which is a grandchild of the command, must
// have exited.
func TestLockWaitsForTheWholeGroup(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	s := startServed(t, "http")
	for _, sig := range []syscall.Signal{
		syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGKILL,
	} {
		t.Run(sig.String(), func(t *testing.T) {
			if signal.Ignored(sig) {
				t.Skip("the signal is ignored (nohup), and the command inherits that")
			}
			ttl := "60"
			if sig == syscall.SIGKILL {
				ttl = "4" // the next client waits for the lease to expire
			}
			first := underLock(t, s, ttl, `sh -c 'echo $$; exec sleep 600'; true`)
			out, err := first.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := first.Start(); err != nil {
				t.Fatal(err)
			}
			var worker int
			if _, err := fmt.Fscan(out, &worker); err != nil {
				t.Fatal(err)
			}
			if err := first.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
			next := underLock(t, s, "60",
				fmt.Sprintf("kill -0 %d 2>/dev/null && ! grep -q '^State:.Z' /proc/%d/status && "+
					"echo at work", worker, worker))
			if got, _ := next.Output(); len(got) != 0 {
				t.Errorf("the next client holds the lock, but the worker is still %s", got)
			}
			_ = first.Wait()
		})
	}
}

// TestLockSurvivesDuplicateSignal checks that a second signal does not kill the command before it
// releases the lock. timeout(1) signals both the command and its process group.
func TestLockSurvivesDuplicateSignal(t *testing.T) {
	s := startServed(t, "http")
	run := underLock(t, s, "60",
		`trap 'echo told; read line; exit 0' TERM; sh -c 'echo works; exec sleep 600' & wait`)
	in, err := run.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := run.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan(); { // the lines are "works" and "told"
		if err := run.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if lines.Text() == "told" {
			break
		}
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if err := run.Wait(); run.ProcessState.ExitCode() < 0 {
		t.Errorf("the second signal killed the command: %v", err)
	}
}

// TestHammerCleansUpOnHangup checks that hammer deletes its keys after SIGHUP.
func TestHammerCleansUpOnHangup(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("the signal is ignored (nohup), and the command inherits that")
	}
	s := startServed(t, "http")
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"--endpoints=" + s.client}, {"compare", s.client, s.client}} {
		t.Run(args[0], func(t *testing.T) { testCleansUp(t, s, program, args) })
	}
}

func testCleansUp(t *testing.T, s *served, program string, args []string) {
	run := exec.Command(program, append([]string{
		"hammer", "--duration=1h", "--keys=10", "--clients=1",
	}, args...)...)
	run.Env = append(os.Environ(), beProgramEnv+"=1")
	var out strings.Builder
	run.Stdout = &out
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	keys := func() string {
		return runLine(t, "", "get", "hammer/", "--prefix", "--endpoints="+s.client).out
	}
	ended := make(chan error, 1)
	go func() { ended <- run.Wait() }()
	for keys() == "" { // wait for the workload to start
		select {
		case err := <-ended:
			t.Fatalf("%v: %s", err, out.String())
		default:
		}
	}
	if err := run.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	err := <-ended
	if left := keys(); run.ProcessState.ExitCode() != exitFailure || left != "" {
		t.Errorf("%v: %s, left: %s", err, out.String(), left)
	}
}

// TestKilledChildTerminatesItsGroup checks that the worker of a killed shell is terminated too. It
// would otherwise keep running without the lock.
func TestKilledChildTerminatesItsGroup(t *testing.T) {
	s := startServed(t, "http")
	file := filepath.Join(t.TempDir(), "worker")
	r := runLine(t, "", "lock", "jobs", "--endpoints="+s.client, "--", "sh", "-c",
		`sleep 600 >&- 2>&- & echo $! > `+file+`; kill -9 $$`)
	if r.status != 128+9 || !strings.Contains(r.errOut, "signal: killed") {
		t.Errorf("%v", r)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat("/proc/" + strings.TrimSpace(string(text))); err == nil {
		t.Errorf("worker %s is still running", text)
	}
}

// TestProgramUnderLockAtATerminal checks that the child process can read from the terminal, that
// Ctrl-Z suspends both it and the command, and that both resume on SIGCONT, which a shell sends for
// fg.
func TestProgramUnderLockAtATerminal(t *testing.T) {
	s := startServed(t, "http")
	keys, terminal := openTerminal(t)
	run := underLock(t, s, "60", `read a; echo "got $a"; read b; echo "got $b"`)
	run.Stdin, run.Stdout, run.Stderr = terminal, terminal, terminal
	run.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	screen := bufio.NewScanner(keys)
	await := func(line string) {
		t.Helper()
		for screen.Scan() {
			if strings.TrimSpace(screen.Text()) == line {
				return
			}
		}
		t.Fatalf("%q never appeared: %v", line, screen.Err())
	}
	typeKeys(t, keys, "one\n")
	await("got one")
	typeKeys(t, keys, "\x1a")
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(run.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil ||
		!status.Stopped() {
		t.Fatalf("after Ctrl-Z: %v, stopped %t", err, status.Stopped())
	}
	if err := run.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	typeKeys(t, keys, "two\n")
	await("got two")
	if err := run.Wait(); err != nil {
		t.Error(err)
	}
}

func typeKeys(t *testing.T, keys io.Writer, text string) {
	t.Helper()
	if _, err := io.WriteString(keys, text); err != nil {
		t.Fatal(err)
	}
}

// openTerminal returns the master and slave sides of a new pseudoterminal.
func openTerminal(t *testing.T) (keys, terminal *os.File) {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("pseudoterminals are unavailable: %v", err)
	}
	t.Cleanup(func() { keys.Close() })
	if err := unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	return keys, terminal
}

// TestElectorInKubernetes checks that kvorum-elector receives the arguments unchanged and
// determines the exit status. If it is not installed, the error must explain how to build it.
func TestElectorInKubernetes(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	elector := func(flag string) (string, int) {
		run := exec.Command(program, "elector", "--election=e", flag)
		run.Env = append(os.Environ(), beProgramEnv+"=1", "PATH="+dir)
		out, _ := run.CombinedOutput()
		return string(out), run.ProcessState.ExitCode()
	}
	const inCluster = "--use-cluster-credentials"
	if out, status := elector(inCluster); status != exitUsage ||
		!strings.Contains(out, `run "make build-kubernetes"`) {
		t.Errorf("without the program: status %d, %s", status, out)
	}
	if err := os.WriteFile(filepath.Join(dir, "kvorum-elector"),
		[]byte("#!/bin/sh\necho $@\nexit 7\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{
		inCluster, "--kubeconfig=file", "--lock=endpoints", "--label=role=leader",
		"--kubeconfig=https://user@host", // resembles a secret
	} {
		if out, status := elector(flag); out != "--election=e "+flag+"\n" || status != 7 {
			t.Errorf("%s: status %d, %s", flag, status, out)
		}
	}
}

// TestElectorInKubernetesStopsGracefully checks that a signal to the command reaches
// kvorum-elector, which resigns and exits with status 0.
func TestElectorInKubernetesStopsGracefully(t *testing.T) {
	program, err := os.Executable()
	must(t)(nil, err)
	dir := t.TempDir()
	must(t)(nil, os.WriteFile(filepath.Join(dir, "kvorum-elector"),
		[]byte("#!/bin/sh\ntrap 'exit 0' INT TERM\necho $$\nread line\nexit 7\n"), 0o755))
	run := exec.CommandContext(t.Context(), program, "elector", "--use-cluster-credentials")
	run.Env = append(os.Environ(), beProgramEnv+"=1", "PATH="+dir)
	in, err := run.StdinPipe()
	must(t)(nil, err)
	out, err := run.StdoutPipe()
	must(t)(nil, err)
	must(t)(nil, run.Start())
	pid := 0
	if _, err := fmt.Fscanln(out, &pid); err != nil || pid != run.Process.Pid {
		t.Errorf("kvorum-elector has PID %d, want %d: %v", pid, run.Process.Pid, err)
	}
	must(t)(nil, run.Process.Signal(syscall.SIGTERM))
	must(t)(nil, in.Close())
	if err := run.Wait(); err != nil {
		t.Errorf("the command exited with %v", err)
	}
}

// TestCtrlCCancelsPasswordPrompt checks that the first interrupt cancels the prompt.
func TestCtrlCCancelsPasswordPrompt(t *testing.T) {
	_, terminal := openTerminal(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	errOut, status := new(safeBuffer), make(chan int, 1)
	go func() {
		status <- run(ctx, []string{"get", "a", "--user=root", "--endpoints=127.0.0.1:1"}, terminal,
			io.Discard, errOut)
	}()
	errOut.await(t, "Password for root: ")
	interrupt()
	if got := <-status; got != exitFailure || !strings.Contains(errOut.String(), "interrupted") {
		t.Errorf("status %d: %s", got, errOut)
	}
}

// TestDeleteAllRequiresConfirmation checks that deleting all keys requires "yes" on a terminal, and
// --yes in a script.
func TestDeleteAllRequiresConfirmation(t *testing.T) {
	s := startServed(t, "http")
	connect := "--endpoints=" + s.client
	mustRun(t, []string{connect}, "put a 1")
	for _, c := range []struct {
		answer, out string
		status      int
	}{{"", "", exitFailure}, {"y", "", exitFailure}, {"yes", "1\n", 0}} {
		keys, terminal := openTerminal(t)
		typeKeys(t, keys, c.answer+"\n")
		var out strings.Builder
		status := run(t.Context(), []string{"del", "--prefix", "", connect}, terminal, &out,
			terminal)
		if status != c.status || out.String() != c.out {
			t.Errorf("answered %q: status %d, %s", c.answer, status, out.String())
		}
	}
	mustRun(t, []string{connect}, "put a 1")
	if r := runLine(t, "yes\n", "del", "--prefix", "", connect); r.status != exitUsage {
		t.Errorf("a script without --yes: %v", r)
	}
	r := runLine(t, "", "del", "--prefix", "", "--yes", connect)
	if r.out != "1\n" || !strings.HasPrefix(r.errOut, "To undo this") {
		t.Errorf("a script: %v", r)
	}
}

func TestProgramThatCannotStartKeepsThePeriod(t *testing.T) {
	connect := "--endpoints=" + startServed(t, "http").client
	path := filepath.Join(t.TempDir(), "job.sh")
	once := []string{"lock", "job", connect, "--once-per=1d", path}
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for text, cause := range map[string]string{
		"#!/bin/sh\r\ntrue\r\n":          "CRLF",
		"#!/usr/bin/env sh\r\ntrue\r\n":  "CRLF",
		"#!/no/such/shell -e\n":          `interpreter "/no/such/shell" is missing`,
		"#!/usr/bin/env no_such_shell\n": `interpreter "no_such_shell" is missing`,
		"true\n":                         "a script must start with", // only exec detects this
	} {
		write(text)
		expect(t, 126, once, cause)
	}
	write("#!/bin/sh\r\n")
	expect(t, 126, []string{"elect", "job", "me", connect, path}, "CRLF")
	write("#!/usr/bin/env sh\necho ran\n")
	expect(t, 0, once, "ran")
}
