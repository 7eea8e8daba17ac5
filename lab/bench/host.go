package main

import "github.com/prometheus/procfs"

// hostTime holds total CPU time and steal time (taken by the hypervisor), in seconds. Both are zero
// if unavailable.
type hostTime struct{ taken, all float64 }

// readHost reads the current counters.
func readHost() hostTime {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return hostTime{}
	}
	stat, _ := fs.Stat() // zero on an error
	return hostTimeOf(stat.CPUTotal)
}

// hostTimeOf omits guest time, which is already included in user time.
func hostTimeOf(c procfs.CPUStat) hostTime {
	return hostTime{
		taken: c.Steal,
		all:   c.User + c.Nice + c.System + c.Idle + c.Iowait + c.IRQ + c.SoftIRQ + c.Steal,
	}
}

// stolenSince returns the fraction of CPU time stolen since before. It is 0 on an idle machine.
func (h hostTime) stolenSince(before hostTime) float64 {
	const tick = 0.01 // the resolution of the counters
	return (h.taken - before.taken) / max(tick, h.all-before.all)
}
