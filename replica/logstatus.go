package replica

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/replica/core"
)

// LogStatus describes a member's log and its last contact with the leader.
type LogStatus struct {
	// Last is the last entry in the member's log, whether or not it is committed.
	Last     Index
	LastTerm Term
	// LastAtStart is the value of Last before the member received any entry in this process.
	LastAtStart Index
	// Durable is the index up to which the state machine is durable. After a crash, replay starts
	// there. DurableTerm is zero if that entry is no longer in the log.
	Durable     Index
	DurableTerm Term
	// LastContact is the time of the last message from the leader, or the zero time if there has
	// been none since startup. On the leader, it is the current time.
	LastContact time.Time
	// Vote is the candidate that the member has voted for in VoteTerm, the term in its log, or 0.
	Vote     MemberID
	VoteTerm Term
}

// LogStatus returns the status of the member's log. It takes the log's lock.
func (m *Member) LogStatus() LogStatus {
	s := LogStatus{
		LastAtStart: m.driver.LastAtStart(), Durable: m.cfg.StateMachine.DurableIndex(),
		LastContact: m.driver.LastContact(),
	}
	if last, err := m.log.LastIndex(); err == nil {
		s.Last, s.LastTerm = Index(last), m.termAt(Index(last))
	}
	stored := m.log.HardState()
	s.Vote, s.VoteTerm = MemberID(stored.GetVote()), Term(stored.GetTerm())
	s.DurableTerm = m.termAt(s.Durable)
	if m.Leadership().Role == Leader {
		s.LastContact = time.Now()
	}
	return s
}

// termAt returns the term of entry i, or zero if the log does not have it.
func (m *Member) termAt(i Index) Term {
	term, err := m.log.Term(uint64(i))
	if err != nil {
		return 0
	}
	return Term(term)
}

// Flush makes all entries applied before the call durable in the state machine, and waits for that
// to complete. The member flushes automatically as its log grows; an explicit flush shortens the
// replay at the next start. Canceling ctx stops the wait but not the flush.
func (m *Member) Flush(ctx context.Context) error {
	want := m.driver.Position().Index
	// A flush that is already running may have started too early, but the next one cannot have.
	for range 2 {
		if m.cfg.StateMachine.DurableIndex() >= want {
			return nil
		}
		var done <-chan struct{}
		if err := m.do(ctx, func(*core.Core) []core.Event {
			done = m.driver.Flush()
			return nil
		}); err != nil {
			return err
		}
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.stop:
			return ErrStopped
		}
	}
	return nil
}
