package sim

import (
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// invariants holds the state needed to check the invariants after each step, across all current and
// former members.
type invariants struct {
	// leaders holds the leader of each term. There must be only one (election safety).
	leaders map[group.Term]group.MemberID
	// entries holds the hash of each entry and the term of its predecessor, by index and term. They
	// must be the same in every log (log matching).
	entries map[entryID]entryContent
	// commits holds the committed entry at each index, which must never change.
	commits map[uint64]commit
	// states holds the state machine's fingerprint at each index at which one was observed. It must
	// be the same on every member.
	states        map[group.Index]stateAt
	lastCommitted uint64
	configs       configs
	commitTimes   []commitTime // in time order
	// changes holds the key changes of each revision. They must be the same on every member.
	changes      map[int64][]changed
	lastRevision int64
	lastChange   int64 // the latest revision that changed a watched key

	pipelineInvariants
	retryInvariants
}

// changed is a change of one key.
type changed struct {
	key     string
	kv      string // the value and metadata as text
	deleted bool
}

type entryID struct{ index, term uint64 }

type entryContent struct{ hash, termBefore uint64 }

type commit struct {
	hash uint64
	by   group.MemberID
}

type stateAt struct {
	fingerprint uint64
	revision    int64
	by          group.MemberID
}

func newInvariants(initial []group.MemberID) invariants {
	return invariants{
		leaders: map[group.Term]group.MemberID{},
		entries: map[entryID]entryContent{},
		commits: map[uint64]commit{},
		states:  map[group.Index]stateAt{},
		changes: map[int64][]changed{}, lastRevision: 1,
		configs: newConfigs(initial),
		pipelineInvariants: pipelineInvariants{
			holders: map[entryID][]group.MemberID{}, batches: map[bootID]appliedBatch{},
			reports: map[memberTerm]group.Index{},
		},
		retryInvariants: retryInvariants{
			abandoned: map[string][]int{}, forwarded: map[memberTerm]*forwardedBytes{},
		},
	}
}

// stepped checks m after a step of its Raft core, which resulted in status s.
func (l *invariants) stepped(m *member, s core.Status) {
	witness := m.w.profile.witness.enabled
	if witness && s.Role == core.Leader && m.role == core.Leader && s.Committed > m.committed {
		m.w.witnesses.checkCommit(m, s)
	}
	l.checkCommitIndex(m, s)
	m.committed = s.Committed
	if s.Role == m.role {
		return
	}
	m.role = s.Role
	m.w.trace.note("role", uint64(m.id), uint64(s.Role), uint64(s.Term))
	m.w.log.Debug("role", "member", m.id, "role", s.Role, "term", s.Term)
	if s.Role != core.Leader {
		return
	}
	m.w.counts[Elections]++
	if other, ok := l.leaders[s.Term]; ok && other != m.id {
		m.w.fail("two leaders in term %d: members %s and %s", s.Term, other, m.id)
	}
	l.leaders[s.Term] = m.id
	if witness {
		m.w.witnesses.checkLeader(m, s.Term)
	}
}

// appended checks batches that m is about to write to its log.
func (l *invariants) appended(m *member, batches []raftlog.Batch) {
	last, err := m.log.LastIndex()
	if err != nil {
		m.w.fail("failed to get the last index of member %s: %w", m.id, err)
		return
	}
	here := map[uint64]uint64{} // terms of the entries in these batches
	for i := range batches {
		if s := batches[i].Snapshot; s != nil {
			if term, err := m.log.Term(uint64(s.Index)); err == nil && term != uint64(s.Term) {
				m.w.counts[SnapshotsOverConflict]++
			}
		}
		entries := batches[i].Entries
		if len(entries) == 0 {
			continue
		}
		if entries[0].GetIndex() <= last {
			m.w.counts[Overwrites]++
			m.maybeArm(2)
		}
		termBefore, known := here[entries[0].GetIndex()-1]
		if !known {
			termBefore, err = m.log.Term(entries[0].GetIndex() - 1)
			known = err == nil
		}
		for _, e := range entries {
			id := entryID{e.GetIndex(), e.GetTerm()}
			now := entryContent{hashEntry(e), termBefore}
			if before, ok := l.entries[id]; ok && known && before != now {
				m.w.fail("log matching: member %s appends entry %d of term %d, which differs "+
					"from an earlier entry with that index and term", m.id, id.index, id.term)
			}
			if known {
				l.entries[id] = now
			}
			termBefore, known = id.term, true
			here[id.index] = id.term
			l.holds(m, e)
		}
	}
}

// committed checks entries that m considers committed.
func (l *invariants) committed(m *member, entries []*raftpb.Entry) {
	for _, e := range entries {
		now := commit{hashEntry(e), m.id}
		before, ok := l.commits[e.GetIndex()]
		if ok && before.hash != now.hash {
			m.w.fail("a committed entry changed: entry %d of member %s (term %d) differs from "+
				"the one that member %s committed",
				e.GetIndex(), m.id, e.GetTerm(), before.by)
			return
		}
		if !ok {
			if !m.forceNew {
				l.checkQuorum(m, e)
			}
			l.commits[e.GetIndex()] = now
			if e.GetIndex() > l.lastCommitted {
				l.lastCommitted = e.GetIndex()
				l.commitTimes = append(l.commitTimes, commitTime{m.w.now, e.GetIndex()})
			}
		}
	}
}

// applied checks m's state machine after it applied entries or installed a snapshot.
func (l *invariants) applied(m *member) {
	if m.captured != nil {
		return // the member is about to crash, and its disk is no longer consistent
	}
	if m.failure() != nil {
		return
	}
	l.checkPosition(m)
	index := m.driver.Position().Index
	now := stateAt{m.state.Fingerprint(), m.state.Revision(), m.id}
	m.w.trace.note("applied", uint64(m.id), uint64(index), now.fingerprint)
	before, ok := l.states[index]
	if !ok {
		l.states[index] = now
		return
	}
	if before.fingerprint != now.fingerprint || before.revision != now.revision {
		m.w.fail("states differ at entry %d: member %s has revision %d and hash %x, member %s "+
			"had revision %d and hash %x",
			index, m.id, now.revision, now.fingerprint, before.by, before.revision,
			before.fingerprint)
	}
}

// checkEvents checks the change events that m's state machine produced.
func (l *invariants) checkEvents(m *member, events []mvcc.Event) {
	if m.captured != nil {
		return
	}
	for len(events) > 0 {
		rev := events[0].Revision.Main
		var now []changed
		for len(events) > 0 && events[0].Revision.Main == rev {
			// Only the watched keys are compared.
			if key := string(events[0].KV.Key); lowestKey <= key && key < highestKey {
				now = append(now, changedBy(events[0]))
			}
			events = events[1:]
		}
		if before, ok := l.changes[rev]; ok && !slices.Equal(before, now) {
			m.w.fail("changes differ: revision %d of member %s is %v, but was %v", rev, m.id, now,
				before)
		}
		l.changes[rev] = now
		l.lastRevision = max(l.lastRevision, rev)
		if len(now) > 0 {
			l.lastChange = max(l.lastChange, rev)
		}
	}
}

func changedBy(e mvcc.Event) changed {
	return changed{
		key: string(e.KV.Key), deleted: e.Deleted,
		kv: fmt.Sprintf("%q created %d version %d", e.KV.Value, e.KV.CreateRevision, e.KV.Version),
	}
}

// started checks the state that m recovered from its disk.
func (l *invariants) started(m *member) { l.applied(m) }

func hashEntry(e *raftpb.Entry) uint64 {
	h := fnv.New64a()
	var head [9]byte
	head[0] = byte(e.GetType())
	for i := range 8 {
		head[1+i] = byte(e.GetTerm() >> (8 * i))
	}
	_, _ = h.Write(head[:])
	_, _ = h.Write(e.GetData())
	return h.Sum64()
}

// observedLog is a Raft log whose appends are checked against the invariants.
type observedLog struct {
	core.Log
	m *member
}

// Append implements core.Log.
func (l observedLog) Append(batches ...raftlog.Batch) error {
	l.m.w.invariants.appended(l.m, batches)
	if slices.ContainsFunc(batches, func(b raftlog.Batch) bool { return b.Snapshot != nil }) {
		l.m.maybeArm(4)
	}
	err := l.Log.Append(batches...)
	l.m.noteReached(l.Log)
	if err == nil && l.m.captured == nil {
		l.m.served.synced(batches)
	}
	return err
}

// repairLogger returns a logger that counts the torn-tail repairs that a Raft log reports. It
// recognizes them by the word "torn" in the message.
func (w *world) repairLogger() *slog.Logger { return slog.New(repairs{w.log.Handler(), w}) }

type repairs struct {
	slog.Handler
	w *world
}

// Enabled implements slog.Handler.
func (repairs) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements slog.Handler.
func (r repairs) Handle(ctx context.Context, rec slog.Record) error {
	if strings.Contains(rec.Message, "torn") {
		r.w.counts[TornTails]++
	}
	if r.Handler.Enabled(ctx, rec.Level) {
		return r.Handler.Handle(ctx, rec)
	}
	return nil
}
