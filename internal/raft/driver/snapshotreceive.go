package driver

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// ReceiveSnapshot stages a snapshot and passes it to Raft. The returned channel is closed when the
// snapshot is installed or rejected. The next call must wait until then. The channel may stay open
// if the member stops.
func (m *Member) ReceiveSnapshot(
	from group.MemberID, msg *raftpb.Message, r io.Reader,
) (<-chan struct{}, error) {
	if err := core.CheckMessage(msg, from, m.cfg.ID); err != nil {
		return nil, err
	}
	meta := msg.GetSnapshot().GetMetadata()
	pos := group.Position{
		Index:  group.Index(meta.GetIndex()),
		Term:   group.Term(meta.GetTerm()),
		Config: group.ConfigurationOf(meta.GetConfState()),
	}
	applied := m.applier.Position().Index
	if pos.Index <= applied {
		// The leader has missed this member's progress, perhaps because a response was lost in a
		// crash. Let Raft respond, or the leader would resend the snapshot forever.
		m.Inbox.put(Item{from: from, messages: []*raftpb.Message{msg}})
		return nil, fmt.Errorf("snapshot at index %d is stale: this member has already applied "+
			"index %d", pos.Index, applied)
	}
	if err := m.cfg.StateMachine.Stage(pos, r); err != nil {
		return nil, fmt.Errorf("failed to stage snapshot at index %d: %w", pos.Index, err)
	}
	// Stage need not read to the end of the stream, where extra bytes or an error may follow.
	n, err := io.ReadFull(r, make([]byte, 1))
	if !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("failed to stage snapshot at index %d: expected end of stream, "+
			"read %d more bytes: %w", pos.Index, n, errors.Join(err, group.ErrMalformed))
	}
	m.cfg.Logger.Info("received snapshot", "from", from.String(), "index", pos.Index)
	done := make(chan struct{})
	m.Inbox.put(Item{from: from, received: msg, settle: sync.OnceFunc(func() { close(done) })})
	return done, nil
}

// stepSnapshot steps a MsgSnap by itself, to find out whether Raft accepts the snapshot.
func (l *Loop) stepSnapshot(item Item) error {
	// The state machine has one staged state, which the log writer may be installing.
	if l.settle != nil {
		return assert.Failed("the previous snapshot is installed before one from %v is staged",
			item.from)
	}
	if err := l.step(); err != nil {
		return err
	}
	if l.isUnwantedBackfill(item.received) {
		item.settle()
		return nil
	}
	mayDeliver := l.exchangeHistories(item.from, item.received)
	if !mayDeliver {
		item.settle()
		return nil
	}
	fx, err := l.core.Step(core.Receive{Messages: forRaft(item.received)})
	if err != nil {
		return err
	}
	l.settle = item.settle
	taken := slices.ContainsFunc(fx.Appends, func(a core.Append) bool { return a.Snapshot() != 0 })
	// If Raft has taken the snapshot, noteInstalled settles it. Doing so earlier would let the next
	// snapshot replace the staged state before this one is installed.
	if !taken {
		l.settleSnapshot()
	}
	return l.dispatch(fx)
}

// noteInstalled resolves pending requests if e reports an installed snapshot.
func (l *Loop) noteInstalled(e core.Event) {
	if w, ok := e.(core.LogWritten); ok && w.Installed != nil {
		l.cfg.Logger.Info("applied snapshot", "index", w.Installed.Index, "term", w.Installed.Term)
		l.noteReplaced(*w.Installed)
		l.settleSnapshot()
	}
}

// noteReplaced resolves the pending requests that a new state at pos includes, and ends a
// suspension.
func (l *Loop) noteReplaced(pos group.Position) {
	// The session of an earlier boot does not cover this boot's batches.
	if s := pos.Sessions[l.cfg.ID]; s.Boot == l.cfg.Log.Boot() {
		l.proposals.failLost(s.Seq)
	}
	l.changes.recordSnapshot(pos)
	l.coreSuspended = false
}

// settleSnapshot ends the incoming snapshot, if any, which allows the next call of ReceiveSnapshot.
func (l *Loop) settleSnapshot() {
	if l.settle != nil {
		l.settle()
		l.settle = nil
	}
}
