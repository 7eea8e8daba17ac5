package procgroup

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// parentDeathSignal is the signal that this process receives when its parent dies, or 0. Only the
// main thread has that setting, and package initialization runs on the main thread.
var parentDeathSignal = currentDeathSignal()

func currentDeathSignal() uintptr {
	var signal int32
	_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG,
		uintptr(unsafe.Pointer(&signal)), 0) //nolint:gosec // prctl stores an int at this address
	return uintptr(signal)
}

// Exec is like syscall.Exec, but keeps the parent-death signal, which the kernel discards if exec
// is called on a thread other than the main thread.
func Exec(path string, args, environment []string) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if parentDeathSignal != 0 {
		if err := unix.Prctl(unix.PR_SET_PDEATHSIG, parentDeathSignal, 0, 0, 0); err != nil {
			return err
		}
	}
	return syscall.Exec(path, args, environment) //nolint:gosec // runs the given command
}
