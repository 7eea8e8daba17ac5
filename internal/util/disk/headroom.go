package disk

import (
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Unlimited is the value of a limit that does not apply.
const Unlimited = math.MaxInt64

const (
	// The reserve for writes covers a segment of the Raft log and the flushes. Beyond the minimum,
	// it is for a merge of the database's files, without which deleted data would keep its space.
	minWriteReserveBytes = 32 << 20
	maxWriteReserveBytes = 256 << 20
	// MinUnslowedBytes is the free space below which even a small database has its writes slowed.
	MinUnslowedBytes = 2 * minWriteReserveBytes
	// Between two measurements, writes may take 1/fastShare of the space above the reserve, because
	// each is stored in the Raft log and in a table. Slowed writes may take 1/slowShare.
	fastShare = 4
	slowShare = 64
)

// Headroom is one measurement of a member's disk. As the free space falls below these multiples of
// the reserve, the member takes these steps:
//
//	3     it frees the space of compacted revisions at once
//	2.5   it shortens the Raft log, even if an archive that has stalled gets a gap, and
//	      stops the jobs that it can do without; see BesideWrites
//	2     it slows writes
//	1     it rejects writes
//
// No threshold exceeds half of the disk.
type Headroom struct {
	// FreeBytes is what this process can write, and UsedBytes what all files take.
	FreeBytes, UsedBytes int64
	// DatabaseBytes is the part of UsedBytes that the member's database takes.
	DatabaseBytes int64
}

// HeadroomOf returns the Headroom of a disk, without its DatabaseBytes.
func HeadroomOf(usage vfs.DiskUsage) Headroom {
	const maxBytes = Unlimited / 4 // some network file systems report 8 EiB
	return Headroom{
		FreeBytes: int64(min(usage.AvailBytes, maxBytes)),
		UsedBytes: int64(min(usage.UsedBytes, maxBytes)),
	}
}

// IsHalfFree reports whether no step is due, whatever the value of DatabaseBytes.
func (h Headroom) IsHalfFree() bool { return h.FreeBytes >= h.UsedBytes && h.FreeBytes > 0 }

func (h Headroom) sizeBytes() int64 { return h.FreeBytes + h.UsedBytes }

// ReserveBytes returns the free space at which writes are rejected.
func (h Headroom) ReserveBytes() int64 {
	wanted := min(minWriteReserveBytes+h.DatabaseBytes/2, maxWriteReserveBytes, h.sizeBytes()/6)
	return min(max(wanted, minWriteReserveBytes), h.sizeBytes()/4)
}

// NeedsReclaim reports whether the space of compacted revisions should be freed at once. A large
// database starts early, because its merges take long.
func (h Headroom) NeedsReclaim() bool {
	return !h.IsHalfFree() && h.FreeBytes < max(3*h.ReserveBytes(), h.DatabaseBytes)
}

// LogLimitBytes returns the size to which a Raft log of logBytes may grow, or must shrink.
func (h Headroom) LogLimitBytes(logBytes int64) int64 {
	return max(logBytes+h.FreeBytes-h.unimpairedBytes(), 0)
}

// unimpairedBytes returns the free space above which neither writes nor the Raft log are limited.
func (h Headroom) unimpairedBytes() int64 { return min(h.ReserveBytes()*5/2, h.sizeBytes()/2) }

// IsShort reports whether writes are slowed or rejected.
func (h Headroom) IsShort() bool { return h.IsFull() || h.FreeBytes < 2*h.ReserveBytes() }

// IsFull reports whether writes are rejected.
func (h Headroom) IsFull() bool { return h.FreeBytes <= h.ReserveBytes() }

// GrantBytes returns how much may be written until the next measurement. It is 0 if IsFull.
func (h Headroom) GrantBytes() int64 {
	spareBytes := h.FreeBytes - h.ReserveBytes()
	switch {
	case h.IsFull():
		return 0
	case h.IsShort():
		return max(spareBytes/slowShare, 1)
	}
	return spareBytes / fastShare
}

// SpareBytesOf is the inverse of GrantBytes for a disk that is short of space. It returns the free
// space above the reserve.
func SpareBytesOf(grantBytes int64) int64 { return grantBytes * slowShare }

// LargestWriteBytes returns the limit for a single write that exceeds GrantBytes.
func (h Headroom) LargestWriteBytes() int64 { return (h.FreeBytes - h.ReserveBytes()/2) / 2 }
