package raftadmin

import (
	"context"
	"slices"
	"sync"
	"testing"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// fakeMember is member 0xa of a three-member cluster. It is the leader by default.
type fakeMember struct {
	refuse  error // if set, rejects all callers
	fail    error // the result of operations
	state   State
	table   Table
	leader  group.MemberID
	changed chan struct{}
	done    chan struct{}
	// hold, if set, blocks operations until it is closed.
	hold chan struct{}

	mu      sync.Mutex // guards table, leader, changed and refuse
	changes int
	before  func() // called once, just before the next change is applied

	moved []group.MemberID
	// applied records the data passed to ApplyLog.
	applied []string
}

func newFakeMember() *fakeMember {
	return &fakeMember{
		leader: 0xa, changed: make(chan struct{}), done: make(chan struct{}),
		table: Table{ConfigIndex: 4, Rows: []Row{
			{ID: 0xa, Name: "nodeA", PeerURLs: []string{"http://h:1"}},
			{ID: 0xb, Name: "nodeB", PeerURLs: []string{"http://h:2", "http://i:2"}},
			{ID: 0xc, PeerURLs: []string{"http://h:3"}, IsLearner: true},
		}},
		state: State{
			Status: replica.Status{
				Status: core.Status{
					ID: 0xa, Role: replica.Leader, Term: 3, Leader: 0xa, Committed: 12,
				}, Applied: 11,
			},
			LogStatus: replica.LogStatus{Last: 13, LastTerm: 3, Durable: 9, DurableTerm: 2},
		},
	}
}

func (m *fakeMember) act(ctx context.Context) error {
	if err := m.refusal(); err != nil {
		return err
	}
	if m.hold != nil {
		select {
		case <-m.hold:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return m.fail
}

func (m *fakeMember) RequireAdmin(context.Context) error { return m.refusal() }
func (m *fakeMember) ID() group.MemberID                 { return 0xa }
func (m *fakeMember) Table() Table {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table
}
func (m *fakeMember) Done() <-chan struct{} { return m.done }
func (m *fakeMember) LeaderChanged() (group.MemberID, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader, m.changed
}

// deny makes the member reject all callers.
func (m *fakeMember) deny(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refuse = err
}

func (m *fakeMember) refusal() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refuse
}

// follow sets the member's current leader.
func (m *fakeMember) follow(leader group.MemberID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leader = leader
}

func (m *fakeMember) State(context.Context) (State, error) {
	return m.state, m.refusal()
}
func (m *fakeMember) VerifyLeader(ctx context.Context) error           { return m.act(ctx) }
func (m *fakeMember) Barrier(ctx context.Context) (group.Index, error) { return 11, m.act(ctx) }
func (m *fakeMember) Flush(ctx context.Context) error                  { return m.act(ctx) }
func (m *fakeMember) TransferLeadership(ctx context.Context, to group.MemberID) error {
	m.moved = append(m.moved, to)
	return m.act(ctx)
}
func (m *fakeMember) ApplyLog(ctx context.Context, data []byte) (group.Index, error) {
	m.applied = append(m.applied, string(data))
	return 11, m.act(ctx)
}
func (m *fakeMember) HasNewID(context.Context, Row) bool { return false }
func (m *fakeMember) Status(err error) error             { return etcd.Status(err) }

// Change applies a change and increments the configuration index. A new member's ID is 0x100 plus
// its position.
func (m *fakeMember) Change(
	ctx context.Context, c Change,
) (Table, error) {
	if f := m.before; f != nil {
		m.before = nil
		f()
	}
	if err := m.act(ctx); err != nil {
		return Table{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.If != m.table.ConfigIndex {
		return Table{}, replica.ErrConfigChanged
	}
	rows := slices.DeleteFunc(slices.Clone(m.table.Rows), func(r Row) bool {
		return slices.Contains(c.Remove, r.ID)
	})
	for _, n := range c.New {
		n.ID, n.IsLearner = group.MemberID(0x100+len(rows)), true
		rows = append(rows, n)
	}
	for i, r := range rows {
		for _, s := range c.Set {
			if s.ID == r.ID {
				rows[i].PeerURLs, rows[i].AutoPromote = s.PeerURLs, s.AutoPromote
			}
		}
		rows[i].IsLearner = rows[i].IsLearner || slices.Contains(c.Learn, r.ID)
	}
	m.table.Rows = rows
	m.table.ConfigIndex++
	m.changes++
	return m.table, nil
}

// promote promotes the learners that have AutoPromote set.
func (m *fakeMember) promote() {
	m.mu.Lock()
	defer m.mu.Unlock()
	rows := slices.Clone(m.table.Rows)
	for i, r := range rows {
		if r.AutoPromote {
			rows[i].IsLearner, rows[i].AutoPromote = false, false
		}
	}
	m.table.Rows = rows
	m.table.ConfigIndex++
}

// fakeHealth records the latest status of each service name.
type fakeHealth map[string]healthpb.HealthCheckResponse_ServingStatus

func (h fakeHealth) SetServingStatus(name string, s healthpb.HealthCheckResponse_ServingStatus) {
	h[name] = s
}

// noopRegistrar discards service registrations.
type noopRegistrar struct{}

func (noopRegistrar) RegisterService(*grpc.ServiceDesc, any) {}

// startService starts a service that is closed when the test ends. It works in a synctest bubble.
func startService(t *testing.T, m *fakeMember, stop func()) (*Service, fakeHealth) {
	t.Helper()
	h := fakeHealth{}
	s := Register(noopRegistrar{}, Config{Member: m, Health: h, Stop: stop})
	t.Cleanup(s.Close)
	return s, h
}
