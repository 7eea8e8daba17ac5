package runner

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/util/terminal"
)

// saturation is the fraction of a machine's CPU or network capacity above which that resource may
// have been the bottleneck.
const saturation = 0.8

// limit describes hammer's own resource usage in a run, and whether hammer or its machine may have
// been the bottleneck. It returns "" if the usage is unknown.
func (r *Result) limit(run *Run) string {
	last := len(run.Processes) - 1
	if last < 0 {
		return ""
	}
	own, ok := run.used(run.Processes[last])
	if !ok {
		return ""
	}
	all := float64(r.Machine.Processors)
	together := own.CPU
	for _, p := range run.Processes[:last] {
		for _, m := range r.Members {
			if m.Here && (p.Name == m.Endpoint || p.Name == m.Name) {
				used, _ := run.used(p) // zero if unknown
				together += used.CPU
				break
			}
		}
	}
	text := fmt.Sprintf("hammer itself used %.2f of %d CPU cores", own.CPU, r.Machine.Processors)
	sent := max(own.SentBytes, own.ReceivedBytes)
	if sent >= 1<<10 {
		text += fmt.Sprintf(" and %s/s of network bandwidth", terminal.Size(int64(sent)))
	}
	switch {
	case own.CPU > saturation*all, r.Machine.NetworkBytes > 0 &&
		sent > saturation*float64(r.Machine.NetworkBytes):
		text += ": hammer may have been the bottleneck"
	case together > saturation*all:
		text += fmt.Sprintf(", or %.2f cores including the members on its machine: the machine's "+
			"CPU may have been the bottleneck", together)
	case own.MachineCPU > saturation*all:
		text += fmt.Sprintf(", and other programs on its machine used %.2f cores: they may have "+
			"limited the results", own.MachineCPU-together)
	}
	return text
}
