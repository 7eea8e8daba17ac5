package explore

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// ledger records what the invariants must remember of the past. It is immutable.
type ledger struct {
	// committed holds every entry that any member has considered committed. For each entry,
	// committedIn has the term of the first such member.
	committed   []entry
	committedIn []group.Term
	// leaders has every leader that there has been, in the order of their terms.
	leaders []leadership
	// reads has the reads in flight, in the order of their members.
	reads []pendingRead

	fingerprint uint64
}

type leadership struct {
	term   group.Term
	member slot
	boot   uint64
}

type pendingRead struct {
	member slot
	id     uint64
	// floor is the highest committed index at the time when the read began.
	floor group.Index
}

func newLedger() *ledger {
	return &ledger{committed: []entry{{term: 1}}, committedIn: []group.Term{1}}
}

// record replaces the ledger with a changed copy. change must not modify the elements of a slice.
func (w *world) record(change func(*ledger)) {
	next := *w.ledger
	change(&next)
	next.fingerprint = 0
	next.fingerprint = fingerprint(&next)
	w.ledger = &next
}

// check checks the invariants after a step of a member, and updates the ledger. The first five are
// those of figure 3 in the Raft paper.
func (w *world) check(id slot, before *view, reads []core.ReadIndex) error {
	now := w.states[id].view
	if err := w.checkElectionSafety(id, now); err != nil {
		return err
	}
	if err := checkLeaderAppendOnly(before, now); err != nil {
		return err
	}
	if err := w.checkLogMatching(now); err != nil {
		return err
	}
	if err := w.checkStateMachineSafety(now); err != nil {
		return err
	}
	for _, s := range w.members() {
		if err := w.checkLeaderCompleteness(s.view); err != nil {
			return err
		}
		if err := w.checkCannotWin(s.view); err != nil {
			return err
		}
	}
	return w.checkReads(id, before, now, reads)
}

// checkElectionSafety checks that a term has at most one leader. A restarted member is another.
func (w *world) checkElectionSafety(id slot, v *view) error {
	if v.Role != core.Leader {
		return nil
	}
	this := leadership{v.Term, id, v.boot}
	at := 0
	for ; at < len(w.ledger.leaders) && w.ledger.leaders[at].term <= v.Term; at++ {
		switch other := w.ledger.leaders[at]; {
		case other == this:
			return nil
		case other.term == v.Term:
			return fmt.Errorf("election safety: term %d has the leaders %d (boot %d) and %d "+
				"(boot %d)", v.Term, other.member, other.boot, id, v.boot)
		}
	}
	w.record(func(l *ledger) { l.leaders = slices.Insert(slices.Clone(l.leaders), at, this) })
	return nil
}

func checkLeaderAppendOnly(before, now *view) error {
	stillLeads := before.Role == core.Leader && now.Role == core.Leader && before.Term == now.Term
	if stillLeads && !isPrefix(before.log, now.log) {
		return fmt.Errorf("leader append-only: leader %s has removed entries", now.ID)
	}
	return nil
}

// checkLogMatching checks that two logs are equal up to any entry with the same index and term.
func (w *world) checkLogMatching(v *view) error {
	for _, other := range w.members() {
		for i := min(len(v.log), len(other.log)) - 1; i >= 0; i-- {
			if v.log[i].term != other.log[i].term {
				continue
			}
			if !slices.Equal(v.log[:i+1], other.log[:i+1]) {
				return fmt.Errorf("log matching: members %s and %s have entry %d of term %d, but "+
					"their logs differ up to it", v.ID, other.ID, i+1, v.log[i].term)
			}
			break
		}
	}
	return nil
}

// checkStateMachineSafety checks that all members commit and apply the same entry at each index.
func (w *world) checkStateMachineSafety(v *view) error {
	if int(v.Committed) > len(v.log) {
		return fmt.Errorf("member %s commits index %d, but its log ends at %d", v.ID, v.Committed,
			len(v.log))
	}
	for i, e := range v.log[:v.Committed] {
		if i == len(w.ledger.committed) {
			w.record(func(l *ledger) {
				l.committed = append(slices.Clip(l.committed), e)
				l.committedIn = append(slices.Clip(l.committedIn), v.Term)
			})
		}
		if first := w.ledger.committed[i]; e != first {
			return fmt.Errorf("state machine safety: member %s commits entry %d of term %d, but "+
				"the entry of term %d was committed there", v.ID, i+1, e.term, first.term)
		}
	}
	if !isPrefix(v.applied, w.ledger.committed) {
		return fmt.Errorf("state machine safety: member %s has applied an entry that is not "+
			"committed", v.ID)
	}
	return nil
}

// checkLeaderCompleteness checks that a leader has the entries that earlier terms have committed.
func (w *world) checkLeaderCompleteness(v *view) error {
	if v.Role != core.Leader {
		return nil
	}
	for i, e := range w.ledger.committed {
		if w.ledger.committedIn[i] < v.Term && (i >= len(v.log) || v.log[i] != e) {
			return fmt.Errorf("leader completeness: leader %s of term %d lacks the committed "+
				"entry %d of term %d", v.ID, v.Term, i+1, e.term)
		}
	}
	return nil
}

// checkCannotWin checks that a member without all committed entries could not win an election, even
// if any voters lost their pending writes. This finds an entry that is committed too early at once,
// instead of a dozen steps later, when it is overwritten.
//
// It counts no witness, whose rule only real elections check.
func (w *world) checkCannotWin(candidate *view) error {
	if isPrefix(w.ledger.committed, candidate.log) || !mayCampaign(candidate) {
		return nil
	}
	last := lastOf(candidate.log)
	voters := make([]group.MemberID, 0, maxSlots)
	for _, voter := range w.members() {
		if !last.before(voter.storedLast) || !last.before(lastOf(voter.log)) {
			voters = append(voters, voter.ID)
		}
	}
	if candidate.config.IsQuorum(voters...) {
		return fmt.Errorf("durability: member %s lacks a committed entry, and members %v could "+
			"elect it", candidate.ID, slices.Clone(voters))
	}
	return nil
}

// mayCampaign reports whether Raft would let a member start an election in its configuration.
func mayCampaign(v *view) bool {
	if !v.config.IsVoter(v.ID) || v.installing {
		return false
	}
	if int(v.Committed) <= len(v.applied) {
		return true
	}
	return !slices.ContainsFunc(v.log[len(v.applied):v.Committed], func(e entry) bool {
		return e.change
	})
}

// checkReads checks that a read covers every entry that was committed when it began. That includes
// every write that had been acknowledged, and every result of an earlier read.
func (w *world) checkReads(id slot, before, now *view, done []core.ReadIndex) error {
	forget := func(match func(pendingRead) bool) {
		w.record(func(l *ledger) { l.reads = slices.DeleteFunc(slices.Clone(l.reads), match) })
	}
	switch {
	case now.boot != before.boot && len(w.ledger.reads) > 0:
		forget(func(r pendingRead) bool { return r.member == id })
	case now.reads > before.reads:
		begun := pendingRead{id, uint64(now.reads), group.Index(len(w.ledger.committed))}
		w.record(func(l *ledger) {
			l.reads = append(slices.Clone(l.reads), begun)
			slices.SortStableFunc(l.reads, func(a, b pendingRead) int {
				return int(a.member) - int(b.member)
			})
		})
	}
	for _, result := range done {
		match := func(r pendingRead) bool { return r.member == id && r.id == result.ID }
		at := slices.IndexFunc(w.ledger.reads, match)
		if at < 0 {
			return fmt.Errorf("member %d confirms read %d, which is not in flight", id, result.ID)
		}
		if floor := w.ledger.reads[at].floor; result.Index < floor {
			return fmt.Errorf("linearizable reads: member %d reads at index %d, but index %d was "+
				"committed before the read began", id, result.Index, floor)
		}
		forget(match)
	}
	return nil
}

// checkVoteIsDurable checks that a member requests or grants a vote only once its disk has that
// term (invariant R7). After a crash, it could otherwise win or vote in the same term again.
func checkVoteIsDurable(m *raftpb.Message, log *storedLog) error {
	grants := m.GetType() == raftpb.MsgVoteResp && !m.GetReject()
	if (grants || m.GetType() == raftpb.MsgVote) && log.term < m.GetTerm() {
		return fmt.Errorf("%s is sent while the disk has term %d", describe(m), log.term)
	}
	return nil
}

// checkExactlyOnce checks that the commands of a boot are applied once each, and in order.
func checkExactlyOnce(applied []command, next command) error {
	var count byte
	for _, c := range applied {
		if c.member == next.member && c.boot == next.boot {
			count++
		}
	}
	if next.number != count+1 {
		return fmt.Errorf("exactly once: command %d of member %d is applied after %d of its "+
			"commands", next.number, next.member, count)
	}
	return nil
}

// checkResults checks that a member receives only the results of the commands of its current boot.
func checkResults(outcome core.Outcome, id slot, boot uint64) error {
	for _, b := range outcome.Batches {
		for _, result := range b.Results {
			if c := result.(command); slot(c.member) != id || uint64(c.boot) != boot {
				return fmt.Errorf("batch %d has the result of the command %+v", b.Seq, c)
			}
		}
	}
	return nil
}

// checkWitnessRecord checks that no member takes an intact record for a rollback or a copy.
func checkWitnessRecord(data []byte) error {
	record, err := group.DecodeWitnessRecord(data)
	if err == nil && record.Invalid {
		return errors.New("an intact witness record is invalidated")
	}
	return err
}

func isPrefix(prefix, log []entry) bool {
	return len(prefix) <= len(log) && slices.Equal(prefix, log[:len(prefix)])
}
