package admission

import "context"

// Disk decides whether the free disk space allows a write. Its methods are safe for concurrent use.
// *space.Disk implements it.
type Disk interface {
	// TryReserve is like Reserve, but does not block. It returns false if Reserve must decide.
	TryReserve(sizeBytes int64) bool
	// Reserve waits until a write may start, or returns the reason for its rejection.
	Reserve(ctx context.Context, sizeBytes int64) error
	// Release ends a reservation when the write has ended. It does not block.
	Release(sizeBytes int64)
	// Predict returns an error if writes that add sizeBytes in all would be rejected.
	Predict(sizeBytes int64) error
}

func (c *Cluster) admitDisk(t *Ticket) error {
	if c.member.Disk == nil || t.Kind != Write {
		return nil
	}
	sizeBytes := growthBytes(t)
	if sizeBytes > 0 && !c.member.Disk.TryReserve(sizeBytes) {
		return ErrWait
	}
	t.diskBytes = sizeBytes
	return nil
}

func (c *Cluster) awaitDisk(ctx context.Context, t *Ticket) error {
	// A caller without permission must not take the space that others are waiting for.
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	sizeBytes := growthBytes(t)
	if err := c.member.Disk.Reserve(ctx, sizeBytes); err != nil {
		return err
	}
	t.diskBytes = sizeBytes
	return nil
}

func (c *Cluster) releaseDiskLocked(t *Ticket, _ Outcome) {
	if t.diskBytes > 0 {
		c.member.Disk.Release(t.diskBytes)
	}
}
