package core

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// LogWriter writes appends to the log. It must be called by one goroutine at a time, with one
// exception: a Write of appends for which WritesNothing is true does not touch the log, and may run
// concurrently with Prepare and Idle.
type LogWriter struct {
	log     Log
	applier *Applier

	term, vote uint64          // last written
	commit     uint64          // last written
	newest     uint64          // the commit index of the last append that had one, written or not
	batches    []raftlog.Batch // reused between calls
}

// NewLogWriter returns a writer for log. It installs snapshots through applier, which serializes
// them with Apply.
func NewLogWriter(log Log, applier *Applier) *LogWriter {
	hs := log.HardState()
	return &LogWriter{
		log: log, applier: applier, term: hs.GetTerm(), vote: hs.GetVote(), commit: hs.GetCommit(),
	}
}

// WritesNothing reports whether the append requires no disk write and only carries messages that
// must wait for earlier writes.
func (w *LogWriter) WritesNothing(a Append) bool {
	m := a.message
	hasState := m.Term != nil || m.Vote != nil || m.Commit != nil
	return len(m.GetEntries()) == 0 && raft.IsEmptySnap(m.GetSnapshot()) &&
		!(hasState && (m.GetTerm() != w.term || m.GetVote() != w.vote))
}

// Write makes appends durable with a single sync, then installs a snapshot if they include one. It
// returns the event for the Core and the messages that may now be sent to other members (invariant
// R2). An error is fatal to the member.
func (w *LogWriter) Write(appends []Append) (LogWritten, []*raftpb.Message, error) {
	w.batches = w.batches[:0]
	var installed *raftpb.SnapshotMetadata
	for _, a := range appends {
		if b, needed := w.batchOf(a.message); needed {
			w.batches = append(w.batches, b)
		}
		if s := a.message.GetSnapshot(); !raft.IsEmptySnap(s) {
			installed = s.GetMetadata()
		}
	}
	if len(w.batches) > 0 {
		if err := w.log.Append(w.batches...); err != nil {
			return LogWritten{}, nil, fmt.Errorf("%w: append to the Raft log: %w", ErrBroken, err)
		}
	}
	clear(w.batches)
	var done LogWritten
	if installed != nil {
		pos, err := w.applier.install(installed)
		if err != nil {
			return LogWritten{}, nil, err
		}
		done.Installed = &pos
		if err := w.SaveCommit(); err != nil {
			return LogWritten{}, nil, err
		}
	}
	var remote []*raftpb.Message
	for _, a := range appends {
		for _, m := range a.message.GetResponses() {
			if m.GetTo() == a.message.GetFrom() {
				done.Messages = append(done.Messages, m)
			} else {
				remote = append(remote, m)
			}
		}
	}
	return done, remote, nil
}

// Idle writes a record that marks the log as synced up to its end (see raftlog.Log.Mark). Call it
// when no appends are pending. An error is fatal to the member.
func (w *LogWriter) Idle() error {
	if err := w.log.Mark(); err != nil {
		return fmt.Errorf("%w: failed to write sync mark to the Raft log: %w", ErrBroken, err)
	}
	return nil
}

// SaveCommit writes the applied index as the commit index, without a sync. Call it when the log has
// become idle, so that the next boot replays those entries, and lets no leader overwrite them. An
// error is fatal to the member.
func (w *LogWriter) SaveCommit() error {
	applied := uint64(w.applier.Position().Index)
	if applied <= w.commit || w.term == 0 {
		return nil
	}
	w.commit = applied
	hard := &raftpb.HardState{Term: new(w.term), Vote: new(w.vote), Commit: new(applied)}
	if err := w.log.Append(raftlog.Batch{HardState: hard}); err != nil {
		return fmt.Errorf("%w: append to the Raft log: %w", ErrBroken, err)
	}
	return nil
}

// Prepare preallocates log space. Call it after the results of Write have been dispatched. An error
// is fatal to the member.
func (w *LogWriter) Prepare() error {
	if err := w.log.Prepare(); err != nil {
		return fmt.Errorf("%w: preallocate Raft log space: %w", ErrBroken, err)
	}
	return nil
}

// batchOf converts an append to a log batch and reports whether it needs to be written. A commit
// index alone is not written. It can be relearned from the leader and is saved with the next
// entries, and writing it separately would double the disk writes for a single client's put.
func (w *LogWriter) batchOf(m *raftpb.Message) (raftlog.Batch, bool) {
	b := raftlog.Batch{Entries: m.GetEntries()}
	hasState := m.Term != nil || m.Vote != nil || m.Commit != nil
	if hasState {
		w.newest = m.GetCommit()
	}
	if w.WritesNothing(Append{m}) {
		return b, false
	}
	b.Sync = true
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		b.Snapshot = &raftlog.Snapshot{
			Index: group.Index(s.GetMetadata().GetIndex()),
			Term:  group.Term(s.GetMetadata().GetTerm()),
		}
	}
	// The hard state is written first. If the write is torn, the commit index must not cover the
	// entries that the rest of it would have replaced.
	commit := w.newest
	if b.Snapshot != nil {
		commit = w.commit
	} else if len(b.Entries) > 0 {
		commit = min(commit, b.Entries[0].GetIndex()-1)
	}
	if hasState {
		w.term, w.vote = m.GetTerm(), m.GetVote()
	}
	// Raft reports a commit index only once, and that append may not have been written.
	if hasState || commit > w.commit {
		w.commit = commit
		b.HardState = &raftpb.HardState{Term: new(w.term), Vote: new(w.vote), Commit: new(commit)}
	}
	return b, true
}
