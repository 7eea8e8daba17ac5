package driver

import "github.com/kvorum/kvorum/replica/group"

// truncate frees the space that the log does not need.
func (w *Writer) truncate() error {
	err := w.discardEntries()
	if err != nil || !w.disk.isExceeded.Load() {
		return err
	}
	return w.cfg.Log.RemoveFreeSegments()
}

// discardEntries discards the part of the log that the state machine, the followers and the
// archive no longer need.
func (w *Writer) discardEntries() error {
	log := w.cfg.Log
	limits := &w.cfg.Limits
	size := log.SizeBytes()
	maxBytes := w.disk.maxLogBytes()
	keepBytes := min(limits.LogKeepBytes, maxBytes)
	if size <= keepBytes+limits.SegmentBytes { // only whole segments are freed
		return nil
	}
	// A repair may install a state that is older than this one, and needs the entries after it.
	if w.repairState.active.Load() || w.isSuspended() {
		return nil
	}
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	// Estimate the index at which to truncate by assuming that all entries have the same size.
	entries := float64(last - first + 1)
	excessBytes := float64(size - keepBytes)
	target := first + uint64(entries*excessBytes/float64(size))

	durable := uint64(w.cfg.StateMachine.DurableIndex())
	applied := uint64(w.applier.Position().Index)
	flushWouldHelp := durable < min(target, applied)
	if size > min(limits.LogFlushBytes, maxBytes) && flushWouldHelp && !w.flushState.inProgress() {
		w.Flush() // a later write truncates further
	}
	ownCut := w.keepForSelf(target, durable)
	if pinned := w.disk.pinned.Load(); pinned != 0 {
		ownCut = min(ownCut, pinned)
	}
	cut := w.keepForReaders(ownCut, size)
	if cut > first {
		if err := log.TruncateBelow(group.Index(cut)); err != nil {
			return err
		}
	}
	// The readers lose their entries only if the disk is still short of space without the rest.
	isKeptForReaders := ownCut > max(cut, first)
	if isKeptForReaders && log.SizeBytes() > max(maxBytes, readerSegments*limits.SegmentBytes) {
		return log.TruncateBelow(group.Index(ownCut))
	}
	return nil
}

// keepForSelf lowers cut to the first entry that this member needs. durable is the durable index of
// its state machine.
func (w *Writer) keepForSelf(cut, durable uint64) uint64 {
	// After a crash, the state machine restarts at its durable index, and replays all later
	// entries (invariant R3).
	cut = min(cut, durable+1)
	// Keep the entries that Raft does not know to be applied, because Raft scans them before
	// campaigning. During a long apply, the durable index can be ahead of Raft's applied index.
	return min(cut, uint64(w.Leadership().Applied)+1)
}

// keepForReaders lowers cut to the first entry that a follower or the archive needs. Those can fall
// back on a snapshot, so each is disregarded once the log exceeds its limit. A slow one would
// otherwise fill the disk.
func (w *Writer) keepForReaders(cut uint64, sizeBytes int64) uint64 {
	limits := &w.cfg.Limits
	if wanted := w.keepFrom.Load(); wanted != 0 && sizeBytes <= limits.LogFlushBytes {
		cut = min(cut, wanted)
	}
	afterSnapshot, snapshotBytes := w.sends.retention()
	if afterSnapshot != 0 && sizeBytes <= max(limits.LogCatchUpBytes, snapshotBytes) {
		cut = min(cut, uint64(afterSnapshot))
	}
	if wanted := w.unarchived.Load(); wanted != 0 && sizeBytes <= limits.LogArchiveBytes {
		cut = min(cut, wanted)
	}
	return cut
}
