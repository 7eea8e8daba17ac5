package delay

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Command is the first argument with which Start runs this executable.
const Command = "delay"

// Config describes the delays.
type Config struct {
	// Routes maps each IPv4 address that the proxy listens on to its destination.
	Routes map[netip.AddrPort]netip.AddrPort
	// OneWay is the network delay in each direction.
	OneWay time.Duration
	// Sync is added to each fsync and fdatasync of the processes that [Process.Launch] starts.
	Sync time.Duration
}

// Stats describes the work of the delay process in an interval.
type Stats struct {
	// Chunks counts the delayed reads from sockets, and Syncs the delayed system calls.
	Chunks int `json:"chunks"`
	Syncs  int `json:"syncs"`
	// LateP50 and LateP99 measure by how much the delays exceeded the configured time.
	LateP50 time.Duration `json:"late_p50_ns"`
	LateP99 time.Duration `json:"late_p99_ns"`
	// CPU is the CPU time of the delay process.
	CPU time.Duration `json:"cpu_ns"`
}

// Process is a running delay process. It is not safe for concurrent use.
type Process struct {
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	reports *json.Decoder
	// launches carries functions to the thread that has the seccomp filter.
	launches chan func()
}

// Start starts a delay process and waits until it listens.
func Start(config Config) (*Process, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("failed to start the delay process: %w", err)
	}
	argument, err := json.Marshal(config)
	if err != nil {
		return nil, fmt.Errorf("failed to start the delay process: %w", err)
	}
	p := &Process{cmd: exec.Command(exe, Command, string(argument)), launches: make(chan func())}
	p.cmd.Stderr, p.cmd.Env = os.Stderr, append(os.Environ(), "GOMAXPROCS=1")
	go p.runLauncher()
	if config.Sync > 0 {
		var notifications *os.File
		p.Launch(func() { notifications, err = interceptSyncs() })
		if err != nil {
			close(p.launches)
			return nil, err
		}
		defer notifications.Close()
		p.cmd.ExtraFiles = []*os.File{notifications}
	}
	stdin, inErr := p.cmd.StdinPipe()
	stdout, outErr := p.cmd.StdoutPipe()
	if err = errors.Join(inErr, outErr); err == nil {
		err = startPreferred(p.cmd)
	}
	if err != nil {
		close(p.launches)
		return nil, fmt.Errorf("failed to start the delay process: %w", err)
	}
	p.stdin, p.reports = stdin, json.NewDecoder(stdout)
	if _, err := p.Stats(); err != nil {
		p.Stop()
		return nil, err
	}
	return p, nil
}

// startPreferred starts cmd with scheduling attributes that keep the delays accurate while the
// servers use all CPUs: the lowest real-time priority, or without privileges, a short time slice.
// The process inherits them from a thread that exits afterward. Stats shows the accuracy.
func startPreferred(cmd *exec.Cmd) error {
	const slice = 100 * time.Microsecond
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
		if attr, err := unix.SchedGetAttr(0, 0); err == nil {
			attr.Runtime = uint64(slice)
			_ = unix.SchedSetAttr(0, attr, 0)
		}
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0)
		started <- cmd.Start()
	}()
	return <-started
}

// runLauncher never unlocks its thread, so the thread and its filter end with the goroutine.
func (p *Process) runLauncher() {
	runtime.LockOSThread()
	for f := range p.launches {
		f()
	}
}

// Launch calls f on a thread whose syncs are delayed. Processes that f starts inherit the delay.
func (p *Process) Launch(f func()) {
	done := make(chan struct{})
	p.launches <- func() { defer close(done); f() }
	<-done
}

// Stats returns the statistics since the previous call.
func (p *Process) Stats() (s Stats, err error) {
	if _, err = p.stdin.Write([]byte{'\n'}); err == nil {
		err = p.reports.Decode(&s)
	}
	if err != nil {
		return s, fmt.Errorf("the delay process exited: %w", err)
	}
	return s, nil
}

// Stop ends the delay process. Stop the launched processes first, because their syncs fail
// afterward.
func (p *Process) Stop() {
	close(p.launches)
	_ = p.stdin.Close()
	_ = p.cmd.Wait() // The process prints its own errors.
}

// interceptSyncs installs a seccomp filter on the calling thread, and returns the file that
// receives a notification for each sync. See seccomp_unotify(2).
func interceptSyncs() (*os.File, error) {
	const load, equal = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{
		{Code: load}, // the system call's number
		{Code: equal, K: unix.SYS_FSYNC, Jt: 2},
		{Code: equal, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("failed to intercept syncs: %w", err)
	}
	// Without WAIT_KILLABLE_RECV, a signal from the Go runtime would restart the delay.
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return nil, fmt.Errorf("failed to intercept syncs: %w; this requires seccomp user "+
			"notifications and Linux 5.19 or later", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}
