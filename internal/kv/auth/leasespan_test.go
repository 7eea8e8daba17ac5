package auth

import (
	"errors"
	"testing"
)

// countedLeases counts how often the keys of a lease are listed.
type countedLeases struct {
	attached
	listed int
}

func (c *countedLeases) AttachedKeys(id int64) []string {
	c.listed++
	return c.attached[id]
}

func TestOnePermissionCoversALeaseWithoutListingIt(t *testing.T) {
	s := enabled(t)
	leases := &countedLeases{attached: attached{1: {"a", "b", "czz"}, 2: {"a", "d"}}}
	if err := s.WriteLease(as(s, "writer"), 1, leases); err != nil || leases.listed > 0 {
		t.Errorf("error %v, after listing the keys %d times", err, leases.listed)
	}
	if err := s.WriteLease(as(s, "writer"), 2, leases); !errors.Is(err, ErrPermissionDenied) {
		t.Errorf("with a key just past the permission: %v", err)
	}
}
