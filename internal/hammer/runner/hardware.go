package runner

import (
	"os"
	"path/filepath"

	"github.com/prometheus/procfs"
)

// readProc calls a method of procfs.FS on /proc. It returns the zero value if the file is
// unavailable, as on systems other than Linux.
func readProc[T any](read func(procfs.FS) (T, error)) (value T) {
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if v, err := read(fs); err == nil {
			return v
		}
	}
	return value
}

// MemoryBytes returns the total memory of this machine, or 0 if it is unknown.
func MemoryBytes() int64 {
	if total := readProc(procfs.FS.Meminfo).MemTotalBytes; total != nil {
		return int64(*total)
	}
	return 0
}

// networks returns the total bytes received and sent by this machine, or 0 on systems other than
// Linux. Loopback traffic to local members is not included.
func networks() (received, sent float64) {
	return sumNetworks(readProc(procfs.FS.NetDev), func(name string) bool {
		_, err := os.Lstat(filepath.Join("/sys/class/net", name, "master"))
		return err == nil
	})
}

// sumNetworks sums the traffic of the interfaces. An interface that is part of another, such as a
// bond, is skipped to avoid double counting.
func sumNetworks(all procfs.NetDev, isPart func(name string) bool) (received, sent float64) {
	for name, traffic := range all {
		if name != "lo" && !isPart(name) {
			received += float64(traffic.RxBytes)
			sent += float64(traffic.TxBytes)
		}
	}
	return received, sent
}

// processors returns the total busy time of this machine's CPUs in seconds, or 0 on systems other
// than Linux.
func processors() float64 { return busySeconds(readProc(procfs.FS.Stat).CPUTotal) }

// busySeconds omits idle and I/O wait time. Guest time is already included in user time.
func busySeconds(c procfs.CPUStat) float64 {
	return c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal
}
