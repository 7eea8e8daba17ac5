package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// served records which states a member has shown to clients, to check that a restart does not take
// it back in time (invariant R39). It is independent of the commit index that the log stores.
type served struct {
	// index is the highest entry that the member has applied in any incarnation.
	index group.Index
	// beforeSync is what index was when the member received the last entries that it has synced.
	// That write could record it at no cost.
	beforeSync group.Index
	// atAppend holds the value of index for each pending append, by its first entry.
	atAppend map[entryID]group.Index
	// checked is set once the current incarnation has been checked.
	checked bool
}

func firstOf(entries []*raftpb.Entry) entryID {
	return entryID{entries[0].GetIndex(), entries[0].GetTerm()}
}

// starting prepares the check of a new incarnation, whose log is open.
func (s *served) starting(m *member) {
	s.atAppend, s.checked = map[entryID]group.Index{}, false
	// After a boot that saved no history, the log may have been written by an old release. Its
	// commit index then counts only at an entry of the current term.
	saved, hard := readHistory(m.disk), m.log.HardState()
	term, _ := m.log.Term(hard.GetCommit()) // 0 if the entry is not in the log
	mayBeOld := saved == nil || saved.Boot+1 != m.log.Boot()
	if mayBeOld && term != hard.GetTerm() {
		s.beforeSync = 0
	}
}

func (s *served) appending(m *member, entries []*raftpb.Entry) {
	if len(entries) > 0 {
		s.atAppend[firstOf(entries)] = m.driver.Position().Index
	}
}

func (s *served) synced(batches []raftlog.Batch) {
	for _, b := range batches {
		if len(b.Entries) > 0 {
			s.beforeSync = max(s.beforeSync, s.atAppend[firstOf(b.Entries)])
		}
	}
}

// check runs after each event on m. It checks the first state that a server would serve.
func (s *served) check(m *member) {
	if m.failure() != nil {
		s.checked = true // the member serves nothing until a repair
		return
	}
	applied := m.driver.Position().Index
	if !s.checked && wait.IsClosed(m.driver.Replayed()) {
		s.checked = true
		_, lastUnconfirmed := m.driver.Unconfirmed()
		switch {
		case applied < s.beforeSync:
			m.w.fail("member %s went back in time: it serves entry %d, but served entry %d before "+
				"its last synced write", m.id, applied, s.beforeSync)
		case max(applied, lastUnconfirmed) < s.index:
			m.w.fail("member %s went back in time: it has served entry %d, but serves entry %d "+
				"and does not report the rest as unconfirmed", m.id, s.index, applied)
		}
	}
	s.index = max(s.index, applied)
}
