package harness

import (
	"testing"

	"github.com/kvorum/kvorum/internal/hammer/faultlab"
)

// NewSwitch returns a Network that can delay, drop and duplicate packets. It skips the test if the
// machine does not allow that.
func NewSwitch(t testing.TB, hosts int, seed uint64) *faultlab.Switch {
	t.Helper()
	s, err := faultlab.NewSwitch(hosts, seed)
	if err != nil {
		t.Skipf("SKIPPED: %v; NOT tested here: a slow, lossy or partitioned network", err)
	}
	t.Cleanup(s.Close)
	return s
}

// MountVolume mounts a disk whose power can be cut. It skips the test if the machine does not allow
// that. The options are those of faultlab.NewVolume.
func (c *Cluster) MountVolume(dir, options string) *faultlab.Volume {
	c.T.Helper()
	v, err := faultlab.NewVolume(dir, options)
	if err != nil {
		c.T.Skipf("SKIPPED: %v; NOT tested here: power cuts", err)
	}
	c.Release(v.Close)
	return v
}
