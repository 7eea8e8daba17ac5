package membertest

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// The IDs of the member that OpenFake returns, and the term of its engine.
const (
	FakeID      = group.MemberID(0xa)
	FakeCluster = uint64(0xc)
	FakeTerm    = group.Term(3)
)

// OpenFake returns a member whose engine is an Engine, and which runs no background task. Its
// member table has itself, named a, and the member 0xb.
func OpenFake(t *testing.T, configure ...func(*member.Config)) (*Member, *Engine) {
	t.Helper()
	pos := group.Position{
		Index: 1, Term: 1, Config: group.Configuration{Voters: []group.MemberID{FakeID, 0xb}},
	}
	return OpenFakeAt(t, pos, []store.Member{
		{
			ID: FakeID, Name: "a", PeerURLs: []string{"http://h:1"},
			ClientURLs: []string{"http://h:11"},
		},
		{ID: 0xb, Name: "b", PeerURLs: []string{"http://h:2"}},
	}, configure...)
}

// OpenFakeAt is like OpenFake, for a database that starts with a position and a member table.
func OpenFakeAt(
	t *testing.T, pos group.Position, rows []store.Member, configure ...func(*member.Config),
) (*Member, *Engine) {
	t.Helper()
	fs := vfs.NewMem()
	m := &Member{Config: member.Config{FS: fs, DataDir: "data", ClusterID: FakeCluster}}
	m.Config.CreateDatabase = func(dir string, _ group.Position, _ []store.Member) error {
		return store.Create(store.Options{FS: fs, Dir: dir}, pos, rows)
	}
	WithID(FakeID)(&m.Config)
	for _, f := range configure {
		f(&m.Config)
	}
	if err := m.assemble(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Store.Close() })
	e := &Engine{Store: m.Store, Leader: FakeID, Role: replica.Leader, Stopped: make(chan struct{})}
	m.Local.Engine, m.Local.Transport = e, noConnections{}
	m.Supervisor().Start(m.Monitor.Start)
	return m, e
}

// WithID sets the ID of the member that OpenFake returns.
func WithID(id group.MemberID) func(*member.Config) {
	return func(cfg *member.Config) {
		cfg.InitialIDs = map[string]uint64{member.DefaultName: uint64(id)}
	}
}

// assemble runs member.Open only until it would open the engine. The tasks that it starts afterward
// would send their own proposals, and an error would make it close the services.
func (m *Member) assemble() (err error) {
	var opening sync.WaitGroup
	opening.Go(func() {
		_, err = member.Open(m.Config, m.capture, func(a *member.Assembly) error {
			a.OpenEngine = func() error {
				runtime.Goexit()
				return nil
			}
			return nil
		})
	})
	opening.Wait()
	return err
}

// noConnections is a transport that is connected to no peer.
type noConnections struct{ transport.Transport }

func (noConnections) PeerStatus(group.MemberID) transport.PeerStatus {
	return transport.PeerStatus{}
}

// Peers responds on behalf of all other members.
type Peers struct {
	grpc.ClientConnInterface
	Respond func(method string, reply any) error
}

// Conn returns the same connection for all members.
func (p Peers) Conn(group.MemberID) (grpc.ClientConnInterface, error) { return p, nil }

// Invoke calls Respond.
func (p Peers) Invoke(
	_ context.Context, method string, _, reply any, _ ...grpc.CallOption,
) error {
	return p.Respond(method, reply)
}

// PeerWithVersion returns a peer that reports version, or does not respond if version is empty.
func PeerWithVersion(version string) Peers {
	return Peers{Respond: func(_ string, reply any) error {
		if version == "" {
			return errors.New("away")
		}
		b, err := json.Marshal(monitor.MemberView{ID: "b", Version: version})
		reply.(*wrapperspb.BytesValue).Value = b
		return err
	}}
}
