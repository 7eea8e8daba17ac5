package history

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Config configures a Tracker.
type Config struct {
	Self group.MemberID
	// History is the result of Recover.
	History History
	// Save stores an encoded History in the background. It must not block. It is called when an
	// epoch begins and when it is first committed, so its cost does not depend on the load.
	Save   func([]byte)
	Now    func() time.Time
	Logger *slog.Logger
}

// Tracker maintains a member's History, and compares it with those of its peers. Its methods are
// safe for concurrent use. Appended, Installed, Committed and Screen must be called by the member's
// event loop.
type Tracker struct {
	cfg Config

	mu  sync.Mutex
	own History
	// leader is the History that came with the latest message of a leader. It describes the entries
	// that Raft appends next.
	leader History
	stamp  *uint64 // the ID of the last epoch, or unknownStamp
	// attachment is own as it is attached to messages, or nil if own has changed since.
	attachment []*raftpb.Message
	peers      map[group.MemberID]*peer
	received   uint64 // counts messages and handshakes
}

// NewTracker returns a Tracker. It does not save the initial History.
func NewTracker(cfg Config) *Tracker {
	t := &Tracker{cfg: cfg, own: cfg.History, peers: make(map[group.MemberID]*peer)}
	t.changedLocked()
	return t
}

// History returns a copy of the member's History.
func (t *Tracker) History() History {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.own.through(t.own.Last().Index)
}

// LeadersLast returns the end of the leader's log as of its latest History, or zero.
func (t *Tracker) LeadersLast() Point {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leader.Last()
}

// Appended records entries that Raft has passed to the log writer. It must be called before they
// are sent to peers. leading is the term in which this member is the leader, or 0.
func (t *Tracker) Appended(entries []*raftpb.Entry, leading group.Term) {
	if len(entries) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attachment = nil
	before := t.own.lastEpoch()
	for _, e := range entries {
		entry := Point{group.Term(e.GetTerm()), group.Index(e.GetIndex())}
		if t.own.add(entry) && entry.Term == leading {
			t.own.Epochs[len(t.own.Epochs)-1].ID = newID()
		}
	}
	if t.own.lastEpoch().Term != before.Term {
		t.own.trim()
		t.learnLocked()
		t.saveLocked()
	}
}

// Installed records that a snapshot replaces the log.
func (t *Tracker) Installed(at Point) {
	t.mu.Lock()
	defer t.mu.Unlock()
	committed := t.own.committed()
	t.own = History{
		Epochs: []Epoch{{Term: at.Term, First: at.Index, Last: at.Index}}, Committed: at.Index,
		Boot: committed.Boot,
	}.completedFrom(committed)
	t.learnLocked()
	t.saveLocked()
}

// Committed records Raft's commit index, which may be lower than what an earlier boot knew.
func (t *Tracker) Committed(index group.Index) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, last := t.own.Committed, t.own.lastEpoch()
	if index = min(index, last.Last); index <= before {
		return
	}
	t.own.Committed, t.attachment = index, nil
	if before < last.First && last.First <= index {
		t.saveLocked()
	}
}

// learnLocked adds what the leader knows about the entries of this log, and reports whether that
// changed anything. Two logs with entries of the same term are equal up to the start of that term.
func (t *Tracker) learnLocked() (changed bool) {
	last := t.own.lastEpoch()
	if e, found := t.leader.find(last.Term); !found || last.ID != 0 && last.ID != e.ID {
		return false
	}
	before := t.own.Epochs
	t.own = t.own.completedFrom(t.leader)
	return !slices.Equal(before, t.own.Epochs)
}

func (t *Tracker) saveLocked() {
	t.changedLocked()
	t.cfg.Save(t.own.Encode())
}

func (t *Tracker) changedLocked() {
	t.stamp, t.attachment = new(cmp.Or(t.own.lastEpoch().ID, unknownStamp)), nil
}

// newID draws the ID of an epoch. The simulator seeds crypto/rand.Reader.
func newID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return max(binary.BigEndian.Uint64(b[:]), unknownStamp+1)
}
