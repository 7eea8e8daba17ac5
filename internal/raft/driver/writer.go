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
	// These fields pass the result of Write to Written.
	appends []core.Append
	written core.LogWritten
	remote  []*raftpb.Message // messages that were waiting for the appends
	began   time.Time         // when the write began

	out outbox // empty between calls
}

// NewWriter returns the Writer for m. Call it only once.
func (m *Member) NewWriter() *Writer { return &Writer{Member: m} }

// Write makes all queued appends durable together. If it reports that there were any, the caller
// must call Written next. An error is fatal to the member.
func (w *Writer) Write() (wrote bool, err error) {
	w.appends = w.Appends.take(w.appends)
	if w.commitSaveDue.Load() { // see Loop.tickIdle
		// The flag is cleared first, so that a request during the save is not lost.
		w.commitSaveDue.Store(false)
		err = w.writer.SaveCommit()
		if err != nil {
			return false, err
		}
	}
	if len(w.appends) == 0 {
		if w.disk.truncationDue.Swap(false) {
			return false, w.truncate()
		}
		return false, nil
	}
	w.began = w.cfg.Now()
	w.written, w.remote, err = w.writer.Write(w.appends)
	return true, err
}

// Written notifies the loop, sends the messages that were waiting for the appends, and then
// truncates and preallocates the log. An error is fatal to the member.
func (w *Writer) Written() error {
	item := Item{event: w.written, appendCount: len(w.appends)}
	// Only a write of entries shows what a batch of proposals costs; see latencyFloor.
	if slices.ContainsFunc(w.appends, func(a core.Append) bool { return a.EntryBytes() > 0 }) {
		item.writeTime = w.cfg.Now().Sub(w.began)
	}
	w.Inbox.put(item)
	// Wake the senders last: the Go scheduler runs the most recently woken goroutine first.
	for _, msg := range w.remote {
		w.out.add(group.MemberID(msg.GetTo()), msg)
	}
	w.out.flush(w.cfg.Env)
	w.written = core.LogWritten{}
	w.remote = nil
	if err := w.truncate(); err != nil {
		return err
	}
	return w.writer.Prepare()
}

// Idle must be called when no appends have arrived for a short time. An error is fatal to the
// member.
func (w *Writer) Idle() error { return w.writer.Idle() }
