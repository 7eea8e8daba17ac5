package integrity

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

const electionTimeout = time.Second

type emptyState struct{}

func (emptyState) Apply([]byte) any         { return nil }
func (emptyState) Snapshot(io.Writer) error { return nil }
func (emptyState) Restore(io.Reader) error  { return nil }

// testMember has a real replica and a fake database. It is also the connection to itself, on which
// every database transfer fails.
type testMember struct {
	fakeStore
	id       group.MemberID
	fs       vfs.FS
	cluster  []*testMember
	replica  *replica.Member
	monitor  *Monitor
	logFault errorfs.Toggle

	requested, stopped, watchesChecked atomic.Bool
}

// startCluster starts a member for each database condition. The first member is the leader.
func startCluster(t *testing.T, databases ...condition) []*testMember {
	c, network := make([]*testMember, len(databases)), transport.NewNetwork(1)
	voters := []group.MemberID{1, 2, 3}[:len(c)]
	members := make([]store.Member, len(c))
	for i, id := range voters {
		m := &testMember{id: id, cluster: c, fs: vfs.NewMem()}
		c[i], members[i], m.members = m, store.Member{ID: id, Name: id.String()}, members
		if databases[i] != intact {
			m.damage.Err = store.ErrDamaged
		}
		if databases[i] == unusable {
			m.failure = store.ErrDamaged
		}
		m.logFault.Injector = errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt {
				return syscall.EIO
			}
			return nil
		})
		state, err := replica.InMemory(vfs.NewMem(), "state", voters, emptyState{})
		mustSucceed(t, err)
		m.replica, err = replica.Open(replica.Config{
			ID: id, FS: errorfs.Wrap(m.fs, &m.logFault), Dir: datadir.LogPath(m.fs, "data"),
			Create: true, StateMachine: state, Transport: network.Member(id),
			TickInterval: electionTimeout / 2, ElectionTicks: 3,
			Limits: replica.Limits{SegmentBytes: 64 << 10},
		})
		mustSucceed(t, err)
		t.Cleanup(func() { _ = m.replica.Close() })
		m.monitor = New(Config{
			Notifier: NewNotifier(), ElectionTimeout: electionTimeout,
			Logger: slog.New(slog.DiscardHandler),
		}, Member{
			Local: m, Store: m, CheckDirectory: func() error { return nil },
			RecheckWatches: func() { m.watchesChecked.Store(true) },
		})
	}
	<-c[0].replica.Ready()
	if leader := c[0].replica.Leadership().Leader; leader != 1 {
		mustSucceed(t, c[leader-1].replica.TransferLeadership(t.Context(), 1))
	}
	synctest.Wait()
	return c
}

func (m *testMember) ID() group.MemberID       { return m.id }
func (m *testMember) Replica() *replica.Member { return m.replica }
func (m *testMember) Fail(error)               { m.stopped.Store(true) }

func (m *testMember) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	return m.cluster[id-1], nil
}

func (m *testMember) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	resp.(*wrapperspb.UInt32Value).Value = m.monitor.HandleCondition().Value
	return nil
}

func (m *testMember) NewStream(
	context.Context, *grpc.StreamDesc, string, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	m.requested.Store(true)
	return nil, io.ErrUnexpectedEOF
}

// run starts a task of the monitor, and waits for a number of election timeouts.
func (m *testMember) run(t *testing.T, task func(context.Context), timeouts time.Duration) {
	m.monitor.Notify()
	go task(t.Context())
	time.Sleep(timeouts * electionTimeout)
	synctest.Wait()
}

func (m *testMember) expectFindings(t *testing.T, want ...health.Code) {
	t.Helper()
	got := m.monitor.Observe()
	hasCode := func(o health.Observation, code health.Code) bool { return o.Code == code }
	if !slices.EqualFunc(got, want, hasCode) {
		t.Errorf("the findings are %v, want %v", got, want)
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLeadershipAndClientsMoveOnlyToAHealthierVoter(t *testing.T) {
	for _, tc := range []struct {
		databases       []condition
		learner, outage bool // learner applies to member 2
		leader          group.MemberID
	}{
		{databases: []condition{corrupt, corrupt, intact}, leader: 3},
		{databases: []condition{corrupt, corrupt}, leader: 1},
		{databases: []condition{corrupt, intact}, learner: true, leader: 1},
		{databases: []condition{unusable, corrupt}, leader: 2, outage: true},
		{databases: []condition{unusable, unusable}, leader: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startCluster(t, tc.databases...)[0]
			m.damage.Encountered = true
			m.members[1].IsLearner, m.members[1].Disk = tc.learner, "disk"
			m.run(t, m.monitor.runReports, 2)
			leader, outage := m.replica.Leadership().Leader, m.monitor.Outage() != nil
			failed, checked := m.failure != nil, m.watchesChecked.Load()
			if leader != tc.leader || outage != tc.outage || checked != failed {
				t.Errorf("%+v: leader %d, outage %t, watches ended %t", tc, leader, outage, checked)
			}
			if failed || tc.leader != 1 {
				m.expectFindings(t, health.DatabaseUnreadable)
			} else {
				m.expectFindings(t, health.DatabaseCorrupt)
			}
		})
	}
}
