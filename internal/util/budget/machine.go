package budget

import (
	"fmt"
	"io/fs"
)

// MachineMemory returns the machine's memory in bytes, or 0 if the system does not report it. root
// is the root of the file system.
func MachineMemory(root fs.FS) int64 {
	var kibibytes int64
	if text, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kibibytes); err == nil {
			return kibibytes << 10
		}
	}
	return 0
}
