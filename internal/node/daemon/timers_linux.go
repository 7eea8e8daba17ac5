package daemon

import (
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// timerSlack is the amount by which the kernel may delay a member's timers.
//
// The Go runtime's sysmon thread wakes every 20 microseconds to check for threads that are blocked
// in system calls, for as long as it finds any (golang.org/issue/18236). A member constantly writes
// to sockets and to its Raft log, so sysmon never backs off, and its wakeups accounted for a large
// part of a busy member's CPU time. See docs/internals/decisions/0014-go-runtime-tuning.md for the
// measurements and the trade-off.
const timerSlack = time.Millisecond

// linuxTimerSlack is the kernel's default timer slack (PR_SET_TIMERSLACK in prctl(2)).
const linuxTimerSlack = 50 * time.Microsecond

// reexecVariable is set when the program re-executes itself. It prevents a second re-execution,
// even if the kernel did not keep the timer slack.
const reexecVariable = "KVORUM_EXECUTED_AGAIN"

// RelaxTimers sets the timer slack of all threads in this process to timerSlack, unless it already
// differs from the kernel's default. A thread inherits its slack from its creator, and the Go
// runtime starts threads before main, so the program re-executes itself in the same process. If
// that fails, it continues unchanged.
func RelaxTimers() {
	if os.Getenv(reexecVariable) != "" {
		_ = os.Unsetenv(reexecVariable)
		return
	}
	runtime.LockOSThread() // the new program inherits the slack of the thread that calls exec
	defer runtime.UnlockOSThread()
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || now != int(linuxTimerSlack) {
		return
	}
	program, err := ownPath()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil {
		return
	}
	var files unix.Rlimit // Go raises this limit at startup and lowers it again for exec
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files)
	_ = procgroup.Exec(program, os.Args, append(os.Environ(), reexecVariable+"=1"))
	_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &files)
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(linuxTimerSlack), 0, 0, 0)
}
