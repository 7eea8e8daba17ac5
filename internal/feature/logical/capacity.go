package logical

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// What one member needs in addition to its data. By default, quotas are not reserved, because most
// clusters stay far below theirs.
const (
	// idleMemoryBytes is the memory of an idle member. growthMemoryBytes is what its first writes
	// may add. That is an estimate, so it only ranks machines and causes a warning.
	idleMemoryBytes, growthMemoryBytes = 2 << 20, 7 << 20
	memberMemoryBytes                  = idleMemoryBytes + growthMemoryBytes
	memberDiskBytes                    = 16 << 20
	memberFiles                        = 32
	// A machine with room for fewer than tightMembers further members is chosen last.
	tightMembers = 4
)

// capacity returns machineStatus.Capacity and GrowthBytes.
func (h *hosted) capacity() (c *clusterspb.MachineCapacity, growthBytes int64) {
	c = new(clusterspb.MachineCapacity)
	left := h.cfg.Root.Controller.Capacity()
	if left.MemoryBytes != 0 {
		c.MemoryBytes = &left.FreeMemoryBytes
	}
	if left.Files != 0 {
		c.Files = &left.FreeFiles
	}
	if usage, err := disk.Usage(h.files.fs, h.cfg.Root.DataDir); err == nil {
		c.DiskBytes = new(int64(usage.AvailBytes))
	}
	own := machineStatus{Capacity: c, ReservedQuota: h.reservedQuota()}
	for _, e := range h.catalog.view().sorted {
		switch in, reserved := h.runners.instance(e.ID), own.diskFor(e, 0); {
		case in != nil:
			written := int64(in.server.State().Counts().PutBytes)
			own.GrowthBytes += max(growthMemoryBytes-written, 0)
			if reserved > 0 {
				deduct(c.DiskBytes, max(memberDiskBytes+reserved-in.server.State().SizeBytes(), 0))
			}
		case e.uses(h.name):
			own.reserve(reserved)
		case e.isKept() && e.isHeldBy(h.name): // it may be undeleted
			deduct(c.DiskBytes, reserved)
		}
	}
	return c, own.GrowthBytes
}

// reservedQuota returns machineStatus.ReservedQuota.
func (h *hosted) reservedQuota() int64 {
	if !h.cfg.ReserveQuotas {
		return 0
	}
	return cmp.Or(h.cfg.Root.Tuning.Space().QuotaBytes, space.DefaultQuotaBytes)
}

// maxReservedQuota exceeds any disk, and keeps the sums from overflowing.
const maxReservedQuota = 1 << 60

// diskFor returns the space that the machine sets aside for the database of e, which has the given
// size. A quota counts twice, because a snapshot from the leader takes the same amount again.
func (s *machineStatus) diskFor(e *Entry, sizeBytes int64) int64 {
	if s.ReservedQuota == 0 {
		return sizeBytes
	}
	return max(sizeBytes, 2*min(cmp.Or(e.QuotaBytes, s.ReservedQuota), maxReservedQuota))
}

// checkReservations rejects a new quota that one of the cluster's machines cannot reserve.
func checkReservations(e, next *Entry, machines []*machineStatus) error {
	for _, s := range machines {
		more := s.diskFor(next, 0)
		if e.uses(s.name) {
			more -= s.diskFor(e, 0)
		}
		if next.uses(s.name) && s.Capacity != nil && lacks(s.Capacity.DiskBytes, more) {
			return rejected("machine %s has %s of disk space left, but --reserve-quotas requires "+
				"%s more for this quota: choose a lower one, or move the cluster", s.name,
				terminal.Size(*s.Capacity.DiskBytes), terminal.Size(more))
		}
	}
	return nil
}

// reserve accounts for a future member whose database has the given size.
func (s *machineStatus) reserve(sizeBytes int64) {
	s.GrowthBytes += memberMemoryBytes
	if s.Capacity != nil {
		deduct(s.Capacity.DiskBytes, memberDiskBytes+sizeBytes)
	}
}

func deduct(left *int64, amount int64) {
	if left != nil {
		*left = max(*left-amount, 0)
	}
}

// reserveMove deducts the members that e gains on other machines from the responses of a survey, so
// that several moves can be planned with it.
func reserveMove(e *Entry, to []string, machines []*machineStatus) {
	for _, s := range machines {
		if slices.Contains(to, s.name) && !e.uses(s.name) {
			s.reserve(s.diskFor(e, sizeOf(e, machines)))
		}
	}
}

func lacks(left *int64, amount int64) bool { return left != nil && *left < amount }

// shortage returns why a member whose database has the given size does not fit, or "".
func shortage(c *clusterspb.MachineCapacity, sizeBytes int64) string {
	switch size := terminal.Size; {
	case c == nil:
	case lacks(c.MemoryBytes, idleMemoryBytes):
		return fmt.Sprintf("has %s of memory left, but a member requires %s",
			size(*c.MemoryBytes), size(idleMemoryBytes))
	case lacks(c.DiskBytes, memberDiskBytes+sizeBytes):
		return fmt.Sprintf("has %s of disk space left, but the member requires %s",
			size(*c.DiskBytes), size(memberDiskBytes+sizeBytes))
	case lacks(c.Files, memberFiles):
		return fmt.Sprintf("can open %d more files (ulimit -n), but a member requires %d",
			*c.Files, memberFiles)
	}
	return ""
}

// mayLackMemory reports whether the estimate leaves no room for a number of further members.
func (s *machineStatus) mayLackMemory(members int64) bool {
	return s.Capacity != nil &&
		lacks(s.Capacity.MemoryBytes, s.GrowthBytes+members*memberMemoryBytes)
}

// isTight reports whether a machine is nearly full, or could not hold the quota of e.
func (s *machineStatus) isTight(e *Entry) bool {
	c := s.Capacity
	return c != nil && (s.mayLackMemory(tightMembers) ||
		lacks(c.Files, tightMembers*memberFiles) ||
		lacks(c.DiskBytes, cmp.Or(e.QuotaBytes, space.DefaultQuotaBytes)))
}

// sizeOf returns the largest size that a member of the cluster reports for its database.
func sizeOf(e *Entry, machines []*machineStatus) (sizeBytes int64) {
	for _, s := range machines {
		sizeBytes = max(sizeBytes, s.Clusters[e.ID].Member.GetSizeBytes())
	}
	return sizeBytes
}
