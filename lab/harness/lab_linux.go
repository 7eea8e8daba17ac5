package harness

import (
	"testing"

	"github.com/kvorum/kvorum/lab/faults"
)

// NewSwitch returns a Network that can delay, drop and duplicate packets. It skips the test if the
// machine does not allow that.
func NewSwitch(t testing.TB, hosts int, seed uint64) *faults.Switch {
	t.Helper()
	s, err := faults.NewSwitch(hosts, seed)
	if err != nil {
		t.Skipf("SKIPPED: %v; NOT tested here: a slow, lossy or partitioned network", err)
	}
	t.Cleanup(s.Close)
	return s
}

// MountVolume mounts a disk whose power can be cut. It skips the test if the machine does not allow
// that. The options are those of faults.NewVolume.
func (c *Cluster) MountVolume(dir, options string) *faults.Volume {
	c.T.Helper()
	v, err := faults.NewVolume(dir, options)
	if err != nil {
		c.T.Skipf("SKIPPED: %v; NOT tested here: power cuts", err)
	}
	c.Release(v.Close)
	return v
}
