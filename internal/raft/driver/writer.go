package driver

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Writer is the state of a member's log writer. Its methods must be called from one goroutine.
type Writer struct {
	*Member
	appends []core.Append
	written core.LogWritten
	remote  []*raftpb.Message // messages that were waiting for the appends
	out     outbox
	began   time.Time // when the write began
}

// NewWriter returns the Writer for m. Call it only once.
func (m *Member) NewWriter() *Writer { return &Writer{Member: m} }

// Write makes all queued appends durable together. If it reports that there were any, the caller
// must call Written next. An error is fatal to the member.
func (w *Writer) Write() (any bool, err error) {
	w.appends = w.Appends.take(w.appends)
	if w.idle.Load() && w.idle.Swap(false) {
		if err := w.writer.SaveCommit(); err != nil {
			return false, err
		}
	}
	if len(w.appends) == 0 {
		return false, nil
	}
	w.began = w.cfg.Now()
	w.written, w.remote, err = w.writer.Write(w.appends)
	return true, err
}

// Written notifies the loop, sends the messages that were waiting for the appends, and then
// truncates and preallocates the log. An error is fatal to the member.
func (w *Writer) Written() error {
	item := Item{event: w.written, written: len(w.appends)}
	if slices.ContainsFunc(w.appends, func(a core.Append) bool { return a.EntryBytes() > 0 }) {
		item.synced = w.cfg.Now().Sub(w.began)
	}
	w.Inbox.put(item)
	// Wake the senders last: the Go scheduler runs the most recently woken goroutine first.
	for _, msg := range w.remote {
		w.out.add(group.MemberID(msg.GetTo()), msg)
	}
	w.out.flush(w.cfg.Env)
	w.written, w.remote = core.LogWritten{}, nil
	if err := w.truncate(); err != nil {
		return err
	}
	return w.writer.Prepare()
}

// Idle must be called when no appends have arrived for a short time. An error is fatal to the
// member.
func (w *Writer) Idle() error { return w.writer.Idle() }

// truncate discards the part of the log that the state machine, the followers and the archive no
// longer need.
func (w *Writer) truncate() error {
	log, limits := w.cfg.Log, &w.cfg.Limits
	size := log.SizeBytes()
	if size <= limits.LogKeepBytes+limits.SegmentBytes { // only whole segments are freed
		return nil
	}
	if w.repairs.active.Load() || w.isSuspended() { // a peer's state may be older than this one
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
	cut := first + uint64(float64(last-first+1)*float64(size-limits.LogKeepBytes)/float64(size))
	durable := uint64(w.cfg.StateMachine.DurableIndex())
	applied := uint64(w.applier.Position().Index)
	if size > limits.LogFlushBytes && durable < min(cut, applied) && !w.flushing.inProgress() {
		w.Flush()
	}
	// Keep the entries that Raft does not know to be applied, because Raft scans them before
	// campaigning. During a long apply, the durable index can be ahead of Raft's applied index.
	cut = min(cut, durable+1, uint64(w.Leadership().Applied)+1)
	if wanted := w.keepFrom.Load(); wanted != 0 && size <= limits.LogFlushBytes {
		cut = min(cut, wanted)
	}
	wanted, snapshotBytes := w.sends.wanted()
	if wanted != 0 && size <= max(limits.LogCatchUpBytes, snapshotBytes) {
		cut = min(cut, uint64(wanted))
	}
	if wanted := w.unarchived.Load(); wanted != 0 && size <= limits.LogArchiveBytes {
		cut = min(cut, wanted)
	}
	if cut <= first {
		return nil
	}
	return log.TruncateBelow(group.Index(cut))
}
