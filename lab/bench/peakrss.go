package main

import (
	"os/exec"
	"time"

	"github.com/prometheus/procfs"
)

// peakInterval is the time between two samples of a command's peak RSS.
const peakInterval = 2 * time.Millisecond

// runForPeakRSS runs a command, and returns its peak RSS in bytes as of the last sample. That is 0
// if the command has exited before the first.
//
// The Maxrss of the exited process would not do: Linux starts it at the peak of the parent, which
// here has just generated a million keys.
func runForPeakRSS(cmd *exec.Cmd) (peakBytes int64, err error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	samples := time.Tick(peakInterval)
	for {
		if p, err := procfs.NewProc(cmd.Process.Pid); err == nil {
			status, _ := p.NewStatus() // zero if the process has just exited
			peakBytes = max(peakBytes, int64(status.VmHWM))
		}
		select {
		case err := <-exited:
			return peakBytes, err
		case <-samples:
		}
	}
}
