package main

import (
	"fmt"
	"io"
	"time"
)

// progress prints progress messages.
type progress struct {
	out   io.Writer
	start time.Time
	// patience is how much longer the benchmark may wait, in total, for CPU steal by the hypervisor
	// to subside.
	patience time.Duration
}

// step prints one line with the time since the start.
func (p *progress) step(format string, args ...any) {
	fmt.Fprintf(p.out, "%6.0fs  %s\n", time.Since(p.start).Seconds(), fmt.Sprintf(format, args...))
}
