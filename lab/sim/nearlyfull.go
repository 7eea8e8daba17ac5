package sim

import (
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// This file runs the store's jobs on a nearly full disk (invariant R90).

// ordinaryBytes is enough for what a step writes apart from its jobs, but no job may start with it.
const ordinaryBytes = disk.MinReserveBytes - 1

// drawJobSpace returns the free space for a job: almost none, or about as much as it requires.
func (w *world) drawJobSpace() int64 {
	baseBytes := pick[int64](w.rng, 1, disk.MinReserveBytes)
	return baseBytes + w.rng.Int64N(pick[int64](w.rng, 4<<10, 64<<10))
}

// runJob calls job, which may return disk.ErrInsufficient.
func (m *member) runJob(job func() error) error {
	w := m.w
	if !w.profile.nearlyFull || w.healing || w.rng.IntN(2) == 0 {
		return job()
	}
	fs, freeBytes := m.disk, w.drawJobSpace()
	var leftBytes int64
	err := m.withFreeBytes(freeBytes, func() error {
		err := job()
		usage, _ := fs.GetDiskUsage(logDir) // withFreeBytes has checked the error
		leftBytes = int64(usage.AvailBytes)
		return err
	})
	// The reserve also covers manifests, so a job may use a part of it.
	if diskerr.IsFull(err) || leftBytes < min(freeBytes, disk.MinReserveBytes/2) {
		w.fail("R90: a job of member %s has left %d of %d free bytes: %v", m.id, leftBytes,
			freeBytes, err)
	}
	if disk.IsInsufficient(err) {
		w.counts[JobsDenied]++
	} else {
		w.counts[JobsOnNearlyFullDisk]++
	}
	return err
}

// runStep calls step, which must succeed even if its index cannot move to disk. The disk is nearly
// full for every other few seconds, so that the index outgrows its memory.
func (m *member) runStep(step func() error) error {
	w := m.w
	if !w.profile.nearlyFull || w.healing || (w.now/repairMean)%2 == 0 {
		return step()
	}
	return m.withFreeBytes(ordinaryBytes, step)
}

func (m *member) withFreeBytes(freeBytes int64, f func() error) error {
	disk := m.disk
	usage, err := disk.GetDiskUsage(logDir)
	if err != nil {
		return err
	}
	disk.SetLimit(int64(usage.UsedBytes) + freeBytes)
	defer disk.SetLimit(0)
	return f()
}
