package faults

import (
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// MustSwitch returns a Switch that lasts until the test ends. It skips the test if the machine does
// not allow one.
func MustSwitch(t testing.TB, hosts int, seed uint64) *Switch {
	t.Helper()
	s, err := NewSwitch(hosts, seed)
	if err != nil {
		t.Skipf("SKIPPED: %v; NOT tested here: a slow, lossy or partitioned network", err)
	}
	t.Cleanup(s.Close)
	return s
}

// MustVolume mounts a Volume for the members of c. It skips the test if the machine does not allow
// that. The options are those of NewVolume.
func MustVolume(c *harness.Cluster, dir, options string) *Volume {
	c.T.Helper()
	v, err := NewVolume(dir, options)
	if err != nil {
		c.T.Skipf("SKIPPED: %v; NOT tested here: power cuts", err)
	}
	c.Release(v.Close)
	return v
}
