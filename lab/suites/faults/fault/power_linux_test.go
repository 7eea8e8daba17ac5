package fault

import (
	"errors"
	"os"
	"testing"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestPowerCuts is TestKillCycles with disks that lose unsynced data. Each member has its own file
// system, and a power loss is simulated while the member is frozen. The election timeout is short
// so that most of the time is spent writing.
func TestPowerCuts(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: mounting a disk for each member requires root")
	}
	cycles := plan(*seedFlag, members, *cyclesFlag)
	if testing.Short() {
		cycles = cycles[:min(len(cycles), 5)]
	}
	for i := range cycles { // a power loss only affects in-flight writes
		cycles[i].before /= 5
		cycles[i].meanwhile /= 5
	}
	quick := []string{"--heartbeat-interval=20", "--election-timeout=200"}
	b := newTrial(t, harness.Config{Flags: quick})
	b.mountVolumes("")
	b.StartReady(b.Members...)
	runCycles(t, b, cycles)
}

// mountVolumes gives each member its own file system, whose power killMember then cuts.
func (b *trial) mountVolumes(options string) {
	volumes := map[*harness.Member]*faults.Volume{}
	for _, m := range b.Members {
		volumes[m] = faults.MustVolume(b.Cluster, m.Dir, options)
	}
	b.killMember = func(m *harness.Member) error {
		return errors.Join(m.Pause(), volumes[m].Cut(), m.Kill(), volumes[m].Restore())
	}
}

// mountFaulty mounts the directory below at dir, with a file system that can be slow or fail.
func (b *trial) mountFaulty(below, dir string) *faults.Disk {
	must(b.T, errors.Join(os.MkdirAll(below, 0o700), os.MkdirAll(dir, 0o700)))
	d, err := faults.MountDisk(below, dir)
	if err != nil {
		b.T.Skipf("SKIPPED: %v", err)
	}
	b.Release(d.Close)
	// A process that is blocked on the disk cannot exit.
	b.T.Cleanup(func() { d.Set(faults.DiskFaults{}) })
	return d
}
