package runner

import (
	"strings"

	"github.com/prometheus/procfs"
)

// CPUModel returns the model name of this machine's first CPU, or "" if it is unknown.
func CPUModel() string {
	if cpus := readProc(procfs.FS.CPUInfo); len(cpus) > 0 {
		return strings.TrimSpace(cpus[0].ModelName)
	}
	return ""
}
