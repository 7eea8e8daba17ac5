package admission

import (
	"syscall"
	"time"
)

// cpuTime returns the CPU time that the process has used.
func cpuTime() (used time.Duration) {
	var created, exited, kernel, user syscall.Filetime
	process, _ := syscall.GetCurrentProcess() // both calls fail only for invalid arguments
	_ = syscall.GetProcessTimes(process, &created, &exited, &kernel, &user)
	for _, t := range []syscall.Filetime{kernel, user} {
		used += (time.Duration(t.HighDateTime)<<32 | time.Duration(t.LowDateTime)) * 100
	}
	return used
}
