package membertest

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Engine is a fake engine that commits each proposal immediately to a real store.
type Engine struct {
	Store  *store.Store
	Leader group.MemberID
	Role   core.Role
	// Refuse, if set, is the error of all proposals and reads. With Silent, they never complete.
	Refuse error
	Silent bool
	// BeforeApply is called once, between a proposal and its apply.
	BeforeApply func()
	// Stopped is the result of Done, and Followers that of Progress.
	Stopped   chan struct{}
	Followers []core.Progress

	// Proposed, Reads and Transferred record the calls.
	Proposed, Reads int
	Transferred     []group.MemberID
}

// Submit implements engine.Engine.
func (m *Engine) Submit(command []byte, _ *replica.Proposal) (engine.Proposal, error) {
	m.Proposed++
	p, end := replica.NewProposal()
	if m.Refuse != nil || m.Silent {
		return p, m.Refuse
	}
	if first := m.BeforeApply; first != nil {
		m.BeforeApply = nil
		first()
	}
	pos := m.Store.Position()
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: FakeTerm, Commands: [][]byte{command}, Local: true},
	}
	pos.Term = FakeTerm
	if err := m.Store.Apply(entries, pos); err != nil {
		return p, err
	}
	end(entries[0].Results[0], nil)
	return p, nil
}

// Committed implements engine.Engine.
func (*Engine) Committed(group.Index, uint64) ([]*raftpb.Entry, error) { return nil, nil }

// KeepLog implements engine.Engine.
func (*Engine) KeepLog(group.Index) {}

// Read implements engine.Engine.
func (m *Engine) Read(context.Context) (group.Index, error) {
	m.Reads++
	return m.Store.Position().Index, m.Refuse
}

// BeginReadIndex implements engine.Engine.
func (m *Engine) BeginReadIndex() (*replica.Reading, error) { return m.BeginRead() }

// BeginRead implements engine.Engine.
func (m *Engine) BeginRead() (*replica.Reading, error) {
	m.Reads++
	r, end := replica.NewReading()
	if !m.Silent {
		end(m.Store.Position().Index, m.Refuse)
	}
	return r, nil
}

// Status implements engine.Engine.
func (m *Engine) Status() replica.Status {
	pos := m.Store.Position()
	return replica.Status{Status: m.Leadership(), Applied: pos.Index, Config: pos.Config}
}

// Leadership implements engine.Engine.
func (m *Engine) Leadership() core.Status {
	return core.Status{
		ID: FakeID, Role: m.Role, Term: FakeTerm, Leader: m.Leader,
		Committed: m.Store.Position().Index,
	}
}

// LeaderChanged implements engine.Engine.
func (m *Engine) LeaderChanged() (group.MemberID, <-chan struct{}) { return m.Leader, nil }

// TransferLeadership implements engine.Engine.
func (m *Engine) TransferLeadership(_ context.Context, to group.MemberID) error {
	m.Transferred = append(m.Transferred, to)
	return nil
}

// LogStatus implements engine.Engine.
func (m *Engine) LogStatus() replica.LogStatus {
	return replica.LogStatus{
		Last: m.Store.Position().Index, LastTerm: FakeTerm, Durable: m.Store.DurableIndex(),
	}
}

// Flush implements engine.Engine.
func (m *Engine) Flush(context.Context) error { return m.Store.Flush() }

// Reconfigure applies the change immediately, without joint consensus.
func (m *Engine) Reconfigure(_ context.Context, r replica.Reconfiguration) (any, error) {
	if m.Refuse != nil {
		return nil, m.Refuse
	}
	pos := m.Store.Position()
	if r.If != 0 && r.If != pos.ConfigIndex {
		return nil, replica.ErrConfigChanged
	}
	next := group.Configuration{}
	gone := slices.Concat(r.Add, r.Learn, r.Remove)
	for _, id := range pos.Config.Voters {
		if !slices.Contains(gone, id) {
			next.Voters = append(next.Voters, id)
		}
	}
	for _, id := range pos.Config.Learners {
		if !slices.Contains(gone, id) {
			next.Learners = append(next.Learners, id)
		}
	}
	next.Voters, next.Learners = append(next.Voters, r.Add...), append(next.Learners, r.Learn...)
	change := &group.ConfigChange{Before: pos.Config, Config: next, Change: r}
	if err := m.Store.CheckConfig(change); err != nil {
		return nil, err
	}
	pos.Index++
	pos.Term, pos.Config, pos.ConfigIndex = FakeTerm, next, pos.Index
	entries := []group.Entry{{Index: pos.Index, Term: FakeTerm, Config: change, Local: true}}
	if err := m.Store.Apply(entries, pos); err != nil {
		return nil, err
	}
	return entries[0].Results[0], nil
}

// Progress implements engine.Engine.
func (m *Engine) Progress(context.Context) ([]core.Progress, error) { return m.Followers, nil }

// HandleRemoved implements engine.Engine.
func (m *Engine) HandleRemoved(group.MemberID) {}

// Etcd implements engine.Engine.
func (*Engine) Etcd() engine.Etcd { return nil }

// AwaitCutover implements engine.Engine.
func (*Engine) AwaitCutover(context.Context) bool { return true }

// Ready implements engine.Engine.
func (m *Engine) Ready() <-chan struct{} { return nil }

// Replayed implements engine.Engine.
func (m *Engine) Replayed() <-chan struct{} { return nil }

// VisitUnconfirmed implements engine.Engine.
func (m *Engine) VisitUnconfirmed(func(*raftpb.Entry)) error { return nil }

// Done implements engine.Engine.
func (m *Engine) Done() <-chan struct{} { return m.Stopped }

// Err implements engine.Engine.
func (m *Engine) Err() error { return nil }

// Close implements engine.Engine.
func (m *Engine) Close() error { return nil }
