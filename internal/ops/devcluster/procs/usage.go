package procs

import "time"

// Usage is the resource usage of a process.
type Usage struct {
	// CPU is the sum of user and system time, with the resolution of the kernel's clock tick.
	CPU time.Duration
	// ResidentBytes is the current resident set size, and PeakBytes its maximum since the process
	// started.
	ResidentBytes, PeakBytes int64
}

// Add returns the sum of two usages, field by field.
func (u Usage) Add(v Usage) Usage {
	return Usage{u.CPU + v.CPU, u.ResidentBytes + v.ResidentBytes, u.PeakBytes + v.PeakBytes}
}

// Usage returns the usage of the member's current process. It returns ErrNotRunning if there is no
// process, and fails on systems without /proc.
func (m *Member) Usage() (Usage, error) {
	pid := m.PID()
	if pid == 0 {
		return Usage{}, ErrNotRunning
	}
	return ProcessUsage(pid)
}
