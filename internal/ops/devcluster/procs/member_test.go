package procs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// helperVariable makes the test binary act as a server.
const helperVariable = "KVORUM_LOCAL_TEST_HELPER"

func TestMain(m *testing.M) {
	if mode := os.Getenv(helperVariable); mode != "" {
		os.Exit(helper(mode))
	}
	os.Exit(m.Run())
}

// helper is the server. Its mode is good, broken (exits immediately) or deaf (ignores SIGTERM).
func helper(mode string) int {
	fmt.Println("starting with", strings.Join(os.Args[1:], " "))
	if mode == "broken" {
		fmt.Println("cannot open the data directory")
		return 3
	}
	term := make(chan os.Signal, 1)
	// Without a handler, the runtime would take the wait below for a deadlock, and exit.
	signal.Notify(term, syscall.SIGTERM)
	fmt.Println(`{"level":"info","msg":"ready to serve client requests"}`)
	<-term
	for mode == "deaf" {
		<-term
	}
	return 0
}

// newHelper configures a member that runs the helper.
func newHelper(t *testing.T, mode string) *Member {
	m := &Member{
		Name: "m1", Command: []string{os.Args[0], "serve"},
		Env: []string{helperVariable + "=" + mode},
		Log: filepath.Join(t.TempDir(), "m1.log"),
	}
	t.Cleanup(func() { _ = m.Kill() })
	return m
}

func TestStartAndStop(t *testing.T) {
	m := newHelper(t, "good")
	if err := errors.Join(m.Start("--name=m1"), m.Ready(t.Context())); err != nil {
		t.Fatal(err)
	}
	const want = "starting with serve --name=m1\n"
	if log, err := os.ReadFile(m.Log); err != nil || !strings.HasPrefix(string(log), want) {
		t.Errorf("log %q, %v; want it to begin with %q", log, err, want)
	}
	if err := m.Start(); !errors.Is(err, ErrRunning) {
		t.Errorf("second start: %v", err)
	}
	if u, err := m.Usage(); err != nil || u.ResidentBytes == 0 || u.PeakBytes < u.ResidentBytes {
		t.Errorf("usage %+v, %v", u, err)
	}
	if err := m.Stop(DefaultStopGrace); err != nil {
		t.Fatal(err)
	}
	if m.Running() || m.PID() != 0 {
		t.Error("a stopped member is running")
	}
	if err := m.Signal(os.Interrupt); !errors.Is(err, ErrNotRunning) {
		t.Errorf("signal after the stop: %v", err)
	}
}

func TestRestartAfterKill(t *testing.T) {
	m := newHelper(t, "good")
	for range 3 {
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		if err := m.Printed(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := m.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := m.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	if log, err := os.ReadFile(m.Log); err != nil ||
		strings.Count(string(log), "starting with") != 3 {
		t.Errorf("the log does not hold all three starts: %q, %v", log, err)
	}
}

func TestReadyFailsWhenMemberExits(t *testing.T) {
	m := newHelper(t, "broken")
	if err := m.Ready(t.Context()); !errors.Is(err, ErrNotRunning) {
		t.Errorf("ready before the start: %v", err)
	}
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	err := m.Ready(t.Context())
	if err == nil || !strings.Contains(err.Error(), "cannot open the data directory") ||
		!strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("Ready after the member exited: %v", err)
	}
}

func TestStopKillsAfterGracePeriod(t *testing.T) {
	m := newHelper(t, "deaf")
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	if err := m.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(100 * time.Millisecond); err == nil || m.Running() {
		t.Errorf("stop a member that ignores SIGTERM: %v, running %v", err, m.Running())
	}
}

// TestPause checks that a paused member counts as running and can be stopped gracefully, and that
// additional flags are passed.
func TestPause(t *testing.T) {
	m := newHelper(t, "good")
	if err := m.Pause(); !errors.Is(err, ErrNotRunning) {
		t.Errorf("pause before the start: %v", err)
	}
	if err := m.Start("--name=other"); err != nil {
		t.Fatal(err)
	}
	if err := m.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := m.Resume(); !errors.Is(err, ErrNotPaused) {
		t.Errorf("resume before the pause: %v", err)
	}
	if err := m.Pause(); err != nil || m.State() != Paused || !m.Running() {
		t.Errorf("pause: %v, then it is %s", err, m.State())
	}
	if err := m.Pause(); !errors.Is(err, ErrPaused) {
		t.Errorf("a second pause: %v", err)
	}
	if err := m.Stop(DefaultStopGrace); err != nil || m.State() != Stopped {
		t.Errorf("stop: %v, then it is %s", err, m.State())
	}
	if status, err := m.ExitStatus(t.Context()); status != 0 || err != nil {
		t.Errorf("exit status %d, %v", status, err)
	}
	if first, _, _ := strings.Cut(m.LogTail(), "\n"); !strings.HasSuffix(first, " --name=other") {
		t.Errorf("command line: %s", first)
	}
	if !strings.Contains(m.LastLine(), readyMarker) {
		t.Errorf("the last line is %q", m.LastLine())
	}
}

// TestDiedReportsOnlyUnexpectedExits checks that Kill and Stop do not call Died.
func TestDiedReportsOnlyUnexpectedExits(t *testing.T) {
	m := newHelper(t, "good")
	var told []string
	m.Died = func(err error) { told = append(told, fmt.Sprint(err)) }
	for _, end := range []func() error{
		m.Kill,
		func() error { return m.Stop(DefaultStopGrace) },
		func() error { return m.Signal(os.Kill) },
	} {
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		if err := m.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
		<-m.Done()
	}
	if len(told) != 1 || told[0] != "signal: killed" {
		t.Errorf("Died was called with %q", told)
	}
}

func TestReadyGivesUpWithTheContext(t *testing.T) {
	m := newHelper(t, "good")
	m.run = &run{out: newOutput(nil, readyMarker), done: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := m.Ready(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Ready with a canceled context: %v", err)
	}
	m.run = nil
}

// TestMemberOutlivesItsLog checks that log write errors are ignored, because a broken output pipe
// would terminate the process.
func TestMemberOutlivesItsLog(t *testing.T) {
	o := newOutput(fileFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC }), "ready")
	if n, err := o.Write([]byte("ready")); n != 5 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	<-o.ready
}

func TestReadyLineMayComeInPieces(t *testing.T) {
	o := newOutput(fileFunc(func(p []byte) (int, error) { return len(p), nil }), readyMarker)
	isReady := func() bool {
		select {
		case <-o.ready:
			return true
		default:
			return false
		}
	}
	for _, piece := range []string{
		"ready to\n", "serve client requests\n", strings.Repeat("x", 3*tailMax),
		"ready to serve cl",
	} {
		if _, err := o.Write([]byte(piece)); err != nil {
			t.Fatal(err)
		}
		if isReady() {
			t.Fatalf("ready after %q", piece)
		}
	}
	if _, err := o.Write([]byte("ient requests")); err != nil || !isReady() {
		t.Errorf("not ready after the whole line: %v", err)
	}
	if got := o.Tail(); len(got) != tailMax || !strings.HasSuffix(got,
		"ready to serve client requests") {
		t.Errorf("tail of %d bytes", len(got))
	}
}

func TestPorts(t *testing.T) {
	for _, bad := range []string{"x", "5", "5-4", "0-9", "1-70000"} {
		if _, _, err := parsePorts(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	p := portRange{first: 100, last: 102, next: 102, left: 3}
	for _, want := range []string{"127.0.0.1:102", "127.0.0.1:100", "127.0.0.1:101"} {
		if got, err := p.takeLocked(); got != want || err != nil {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
	if _, err := p.takeLocked(); !errors.Is(err, errNoPort) {
		t.Errorf("a port from an empty range: %v", err)
	}
}

// fileFunc is a log file that calls a function on each write.
type fileFunc func(p []byte) (int, error)

func (f fileFunc) Write(p []byte) (int, error) { return f(p) }
func (f fileFunc) Close() error                { return nil }

// TestOutputIsLoggedBeforeItIsSignaled checks that a caller that was notified of output finds it in
// the log.
func TestOutputIsLoggedBeforeItIsSignaled(t *testing.T) {
	o := newOutput(nil, readyMarker)
	written := 0
	o.file = fileFunc(func(p []byte) (int, error) {
		select {
		case <-o.first:
			t.Error("the first byte was signaled before it was in the log")
		case <-o.ready:
			t.Error("the marker was signaled before it was in the log")
		default:
		}
		written += len(p)
		return len(p), nil
	})
	if n, err := io.WriteString(o, readyMarker+"\n"); err != nil || n != written {
		t.Fatalf("wrote %d bytes of %d, %v", written, n, err)
	}
	<-o.first
	<-o.ready
}
