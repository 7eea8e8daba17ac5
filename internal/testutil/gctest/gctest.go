package gctest

import (
	"os"
	"runtime/debug"
)

const (
	percent    = 500
	limitBytes = 1 << 30
)

// CollectLess makes garbage collections rarer, unless the environment configures them. Call it
// from TestMain.
func CollectLess() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limitBytes)
	}
}
