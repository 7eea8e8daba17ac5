package procs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Errors returned when a member is in the wrong state for a call.
var (
	// ErrRunning is returned by Start if the process is already running.
	ErrRunning = errors.New("member is already running")
	// ErrNotRunning is returned by calls that require a running process.
	ErrNotRunning = errors.New("member is not running")
	// ErrPaused is returned by Pause if the member is already paused.
	ErrPaused = errors.New("member is already paused")
	// ErrNotPaused is returned by Resume if the member is not paused.
	ErrNotPaused = errors.New("member is not paused")
	// ErrKilled is returned by Stop if the process did not exit in time.
	ErrKilled = errors.New("the process did not exit in time and was killed")
)

// DefaultStopGrace is how long a member may take to exit after SIGTERM.
const DefaultStopGrace = 10 * time.Second

// readyMarker is a substring of the line that a member logs when it is ready. Operators' scripts
// wait for the same text.
const readyMarker = "ready to serve client requests"

// State is the state of a member's process.
type State string

// States of a member.
const (
	Running State = "running"
	Paused  State = "paused"
	Stopped State = "stopped"
)

// Member is one server process and its cluster configuration. Its methods are safe for concurrent
// use. The exported fields are owned by the caller of Start, and must not change during that call.
type Member struct {
	// Name is the value of --name, unique in the cluster.
	Name string
	// Client and Peer are the client and peer addresses, as host:port.
	Client, Peer string
	// Dir is the data directory. It outlives the process.
	Dir string
	// Log is the file that receives the process's output across restarts. Its directory is the
	// process's working directory.
	Log string

	// Command is the command line for the next Start. Env is added to the inherited environment.
	Command, Env []string
	// Output, if set, opens the destination for the output of one run, instead of Log.
	Output func() (io.WriteCloser, error)
	// StopWithStdin declares that the program shuts down gracefully when its standard input closes.
	// It then receives a pipe that closes when this process exits.
	StopWithStdin bool
	// Died, if set, is called when the process exits unexpectedly. err is an *exec.ExitError, or
	// nil for exit status 0. The member's state becomes Stopped after Died returns.
	Died func(err error)

	mu  sync.Mutex
	run *run // the latest run, or nil before the first Start; guarded by mu
}

// run is one execution of a member's process.
type run struct {
	cmd   *exec.Cmd
	stdin io.Closer // nil without Member.StopWithStdin
	out   *output
	// paused is true while the process is suspended, and exitExpected once its exit has been
	// requested. Both are guarded by the member's mu.
	paused, exitExpected bool
	// closed when the process has exited and its output is closed
	done chan struct{}
	err  error // result of Wait; valid after done is closed
}

// WithParent returns attributes that make the kernel kill a child process when this process exits,
// on systems that support it.
func WithParent() *syscall.SysProcAttr { return attributes(false) }

// Start starts the process without waiting for readiness. The additional flags are appended to
// Command for this start only; if a flag is repeated, the last value wins.
func (m *Member) Start(more ...string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run.alive() {
		return fmt.Errorf("start %s: %w", m.Name, ErrRunning)
	}
	file, err := m.openOutput()
	if err != nil {
		return fmt.Errorf("start %s: failed to open the log: %w", m.Name, err)
	}
	r := &run{
		cmd:  exec.Command(m.Command[0], slices.Concat(m.Command[1:], more)...),
		out:  newOutput(file, readyMarker),
		done: make(chan struct{}),
	}
	r.cmd.Stdout, r.cmd.Stderr = r.out, r.out
	if m.Log != "" {
		r.cmd.Dir = filepath.Dir(m.Log)
	}
	r.cmd.Env = append(r.cmd.Environ(), m.Env...)
	r.cmd.SysProcAttr = attributes(m.StopWithStdin)
	if m.StopWithStdin {
		r.stdin, err = r.cmd.StdinPipe()
	}
	if err == nil {
		err = r.cmd.Start()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", m.Name, err), file.Close())
	}
	m.run = r
	go m.runWait(r)
	return nil
}

func (m *Member) openOutput() (io.WriteCloser, error) {
	if m.Output != nil {
		return m.Output()
	}
	return os.OpenFile(m.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// runWait reaps the child. It returns when the process has exited and its output is closed.
func (m *Member) runWait(r *run) {
	defer close(r.done)
	r.err = errors.Join(r.cmd.Wait(), r.out.file.Close())
	m.mu.Lock()
	expected := r.exitExpected
	m.mu.Unlock()
	if !expected && m.Died != nil {
		m.Died(r.err)
	}
}

// alive reports whether the process was started and has not exited.
func (r *run) alive() bool {
	if r == nil {
		return false
	}
	return !wait.IsClosed(r.done)
}

// last returns the latest run, or nil before the first Start.
func (m *Member) last() *run {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.run
}

// State returns the state of the process.
func (m *Member) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.run.alive():
		return Stopped
	case m.run.paused:
		return Paused
	}
	return Running
}

// Running reports whether the process exists, even if it is paused.
func (m *Member) Running() bool { return m.State() != Stopped }

// Ready waits until the member logs that it is ready. If ctx is canceled or the process exits
// first, the error includes the end of the member's log.
func (m *Member) Ready(ctx context.Context) error {
	return m.await(ctx, "ready", func(o *output) <-chan struct{} { return o.ready })
}

// Printed waits for the first output of the process, which shows that it is starting up. It fails
// in the same way as Ready.
func (m *Member) Printed(ctx context.Context) error {
	return m.await(ctx, "starting up", func(o *output) <-chan struct{} { return o.first })
}

func (m *Member) await(ctx context.Context, what string, sign func(*output) <-chan struct{}) error {
	r := m.last()
	if r == nil {
		return fmt.Errorf("cannot wait for %s: %w", m.Name, ErrNotRunning)
	}
	select {
	case <-sign(r.out):
		return nil
	case <-r.done:
		return fmt.Errorf("%s exited before it was %s: %v; its log ends with:\n%s", m.Name, what,
			r.err, r.out.Tail())
	case <-ctx.Done():
		return fmt.Errorf("%s is not %s: %w; its log ends with:\n%s", m.Name, what, ctx.Err(),
			r.out.Tail())
	}
}

// expectExit marks the exit of the process as expected. It returns nil if the process is not
// running.
func (m *Member) expectExit() *run {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.run.alive() {
		return nil
	}
	m.run.exitExpected = true
	return m.run
}

// Kill sends SIGKILL and waits for the process to exit. It does nothing if the member is not
// running.
func (m *Member) Kill() error {
	r := m.expectExit()
	if r == nil {
		return nil
	}
	if err := r.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", m.Name, err)
	}
	<-r.done
	return nil
}

// Stop shuts the process down gracefully with SIGTERM, even if it is paused. If the process has not
// exited after the grace period, Stop kills it and returns ErrKilled.
func (m *Member) Stop(grace time.Duration) error {
	r := m.expectExit()
	if r == nil {
		return nil
	}
	if err := m.Resume(); err != nil && !errors.Is(err, ErrNotPaused) &&
		!errors.Is(err, ErrNotRunning) {
		return err
	}
	if err := terminate(r.cmd.Process, r.stdin); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop %s: %w", m.Name, err)
	}
	select {
	case <-r.done:
		return nil
	case <-time.After(grace):
		return errors.Join(fmt.Errorf("stop %s (grace period %v): %w", m.Name, grace, ErrKilled),
			m.Kill())
	}
}

// Pause suspends the process with SIGSTOP, which simulates a long stall of the machine. Its
// connections stay open but get no responses.
func (m *Member) Pause() error { return m.setPaused("pause", true, suspend) }

// AwaitPaused waits until Pause has taken effect. Linux delivers the signal to one thread, and the
// others keep serving requests while that thread waits for the CPU or the disk.
func (m *Member) AwaitPaused(timeout time.Duration) error {
	for expired := time.After(timeout); !isSuspended(m.PID()); {
		select {
		case <-time.After(time.Millisecond):
		case <-m.Done():
			return fmt.Errorf("pause %s: %w", m.Name, ErrNotRunning)
		case <-expired:
			return fmt.Errorf("%s has not paused within %v: check whether its disk has stalled",
				m.Name, timeout)
		}
	}
	return nil
}

// Resume continues a paused process with SIGCONT.
func (m *Member) Resume() error { return m.setPaused("resume", false, wake) }

func (m *Member) setPaused(action string, paused bool, do func(*os.Process) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := ErrNotRunning
	switch {
	case !m.run.alive():
	case m.run.paused != paused:
		if err = do(m.run.cmd.Process); err == nil {
			m.run.paused = paused
			return nil
		}
	case paused:
		err = ErrPaused
	default:
		err = ErrNotPaused
	}
	return fmt.Errorf("%s %s: %w", action, m.Name, err)
}

// Signal sends an arbitrary signal to the process.
func (m *Member) Signal(sig os.Signal) error {
	r := m.last()
	if !r.alive() {
		return fmt.Errorf("signal %s: %w", m.Name, ErrNotRunning)
	}
	if err := r.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %s: %w", m.Name, err)
	}
	return nil
}

// Done returns a channel that is closed when the current process exits. It returns nil if the
// member was never started.
func (m *Member) Done() <-chan struct{} {
	if r := m.last(); r != nil {
		return r.done
	}
	return nil
}

// ExitStatus waits for the current process to exit on its own, treats that exit as expected, and
// returns the exit status, or -1 if a signal terminated the process. It fails if ctx is canceled
// first.
func (m *Member) ExitStatus(ctx context.Context) (int, error) {
	m.expectExit()
	r := m.last()
	if r == nil {
		return 0, fmt.Errorf("exit status of %s: %w", m.Name, ErrNotRunning)
	}
	select {
	case <-r.done:
		return r.cmd.ProcessState.ExitCode(), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("%s has not exited: %w; its log ends with:\n%s", m.Name, ctx.Err(),
			r.out.Tail())
	}
}

// PID returns the process ID, or 0 if the member is not running.
func (m *Member) PID() int {
	if r := m.last(); r.alive() {
		return r.cmd.Process.Pid
	}
	return 0
}

// LogTail returns the last few kilobytes that the current or last process printed.
func (m *Member) LogTail() string {
	if r := m.last(); r != nil {
		return r.out.Tail()
	}
	return ""
}

// LastLine returns the last line of LogTail, which usually explains why a process exited.
func (m *Member) LastLine() string {
	tail := strings.TrimRight(m.LogTail(), "\r\n")
	return tail[strings.LastIndexByte(tail, '\n')+1:]
}
