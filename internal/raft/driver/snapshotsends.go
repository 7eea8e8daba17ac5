package driver

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// snapshotSends tracks the members that are receiving a snapshot or catching up after one. The log
// is retained for them from the snapshot's index on, so that they do not need another snapshot as
// soon as they have installed the first. It is safe for concurrent use.
type snapshotSends struct {
	mu sync.Mutex // guards to
	to map[group.MemberID]snapshotSend
}

type snapshotSend struct {
	from    group.Index   // lowest log index that the member needs
	sending bool          // the transfer is in progress; afterward, the member is catching up
	bytes   *atomic.Int64 // snapshot bytes sent so far
}

// begin records the start of a snapshot transfer. The snapshot is at the given index or a later
// one. It returns the counter for the bytes sent.
func (s *snapshotSends) begin(to group.MemberID, at group.Index) *atomic.Int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil {
		s.to = make(map[group.MemberID]snapshotSend)
	}
	sentBytes := new(atomic.Int64)
	// from is never 0, because that is the result of retention when no entry is needed.
	s.to[to] = snapshotSend{from: max(1, at), sending: true, bytes: sentBytes}
	return sentBytes
}

// end records the result of a transfer.
func (s *snapshotSends) end(to group.MemberID, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	send, found := s.to[to]
	if !found {
		return // the transfer has ended before its view was opened
	}
	if !ok {
		delete(s.to, to) // a retry opens a newer view, which does not need these entries
		return
	}
	send.sending = false
	s.to[to] = send
}

// isSending reports whether a transfer to a member is in progress.
func (s *snapshotSends) isSending(to group.MemberID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to[to].sending
}

// observe advances the indexes that the members need, and drops the members that have caught up or
// are inactive. progress is nil on a member that is not the leader.
func (s *snapshotSends) observe(progress []core.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.to) == 0 {
		return
	}
	highestMatch := group.Index(0)
	byMember := make(map[group.MemberID]core.Progress)
	for _, p := range progress {
		highestMatch = max(highestMatch, p.Match)
		byMember[p.Member] = p
	}
	for id, send := range s.to {
		p, known := byMember[id]
		switch {
		case send.sending:
			continue // only end removes a transfer in progress
		case !known, !p.Active, p.Match >= highestMatch:
			delete(s.to, id)
		default:
			send.from = max(send.from, p.Match)
			s.to[id] = send
		}
	}
}

// retention returns the lowest index to retain, or 0, and the bytes sent so far of the largest
// snapshot. Retaining up to that much log is cheaper than sending another snapshot.
func (s *snapshotSends) retention() (lowest group.Index, snapshotBytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, send := range s.to {
		if lowest == 0 || send.from < lowest {
			lowest = send.from
		}
		snapshotBytes = max(snapshotBytes, send.bytes.Load())
	}
	return lowest, snapshotBytes
}

// errNotLeading aborts a snapshot transfer when the sender loses leadership. The new leader sends
// its own snapshot.
var errNotLeading = errors.New("this member is no longer the leader")

// sendSnapshot starts a snapshot transfer to a member that needs entries that have been compacted.
func (l *Loop) sendSnapshot(to group.MemberID, msg *raftpb.Message) {
	l.cfg.Env.SendSnapshot(to, msg, func() (group.View, error) {
		return l.openView(to, group.Term(msg.GetTerm()))
	})
}

// openView opens the state machine view to send as a snapshot. The transport calls it when the
// transfer starts.
func (m *Member) openView(to group.MemberID, term group.Term) (group.View, error) {
	checkLeader := func() error {
		if s := m.status.Load(); s.Role != core.Leader || s.Term != term {
			return fmt.Errorf("snapshot for term %d: %w", term, errNotLeading)
		}
		return nil
	}
	if err := checkLeader(); err != nil {
		return nil, err
	}
	// The log is retained before the view is opened, so that no truncation can come between the
	// two.
	sentBytes := m.sends.begin(to, m.applier.Position().Index)
	view, err := m.cfg.StateMachine.View()
	if err != nil {
		return nil, err
	}
	return &sentView{View: view, checkLeader: checkLeader, sentBytes: sentBytes}, nil
}

// sentView is a view that counts the bytes sent and fails once this member loses leadership.
type sentView struct {
	group.View
	checkLeader func() error
	sentBytes   *atomic.Int64
}

// WriteTo implements io.WriterTo.
func (v *sentView) WriteTo(w io.Writer) (int64, error) {
	return v.View.WriteTo(sentWriter{w, v})
}

// sentWriter counts the snapshot bytes written, and fails once this member has lost leadership.
type sentWriter struct {
	io.Writer
	view *sentView
}

func (w sentWriter) Write(b []byte) (int, error) {
	if err := w.view.checkLeader(); err != nil {
		return 0, err
	}
	n, err := w.Writer.Write(b)
	w.view.sentBytes.Add(int64(n))
	return n, err
}
