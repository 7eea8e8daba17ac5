package logical

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// countingMember counts its client connections.
type countingMember struct {
	Member
	served int
}

func (m *countingMember) Serve(net.Conn) { m.served++ }

// TestSoleMemberWaitsForTheCatalog connects a client to a machine whose disk may be an old copy.
func TestSoleMemberWaitsForTheCatalog(t *testing.T) {
	old := &Entry{ID: 1, Phase: active, Machines: []string{"a"}}
	for name, test := range map[string]struct {
		current *Entry
		served  int
	}{
		"unchanged": {old, 1},
		"no quorum": {nil, 1},
		"deleted":   {old.in(deleted), 0},
		"moved":     {&Entry{ID: 1, Phase: active, Machines: []string{"b"}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			root := member.Config{Name: "a", FS: vfs.NewMem(), Logger: slog.Default()}
			root.Controller = root.NewController()
			m := assemble(Config{Root: root})
			defer m.Close()
			defer m.runners.byID.Clear()
			m.catalog.latest.Store(newView(map[uint64]*Entry{1: old}, nil))
			member, r := new(countingMember), new(runner)
			r.current.Store(&instance{node: member})
			r.current.Load().serving.Store(true)
			m.runners.byID.Store(old.ID, r)

			conn, _ := net.Pipe()
			var delivery sync.WaitGroup
			delivery.Go(func() { m.router.deliver(old, conn, nil) })
			if synctest.Wait(); test.current != nil {
				m.catalog.latest.Store(newView(map[uint64]*Entry{1: test.current}, nil))
				m.gate.confirm()
			}
			if delivery.Wait(); member.served != test.served {
				t.Errorf("%s: %d connections were served", name, member.served)
			}
		})
	}
}

// TestSetAsideHoldsClientsUntilTheCatalogArrives starts a machine three times. Only the second run
// receives the catalog.
func TestSetAsideHoldsClientsUntilTheCatalogArrives(t *testing.T) {
	fs := vfs.NewMem()
	e := &Entry{ID: 1, Name: "a", Phase: active, Machines: []string{"m"}}
	err := errors.Join(files{fs, "data/clusters"}.save(stored{Entry: e}),
		fs.MkdirAll(fs.PathJoin(datadir.StatePath(fs, "data"), statedir.DBPrefix+"1"), 0o700))
	if _, failed := datadir.SetAside(fs, "data", "", false, time.Time{}); err != nil ||
		failed != nil {
		t.Fatal(err, failed)
	}
	root := member.Config{FS: fs, Name: "m", DataDir: "data", Logger: slog.Default()}
	for run := range 3 {
		m, err := Open(Config{Root: root})
		if err != nil {
			t.Fatal(err)
		}
		r, in := new(runner), new(instance)
		in.serving.Store(true)
		r.current.Store(in)
		m.runners.byID.Store(e.ID, r)
		if serves := m.gate.serving(e.ID) != nil; serves != (run == 2) {
			t.Errorf("run %d serves clients: %t", run, serves)
		}
		if run == 1 {
			m.gate.confirm()
		}
		m.runners.byID.Clear()
		m.Close()
	}
}

func TestClientNamesEndAConnectionWithoutTLS(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var routed routedConns
	e := placed(active, "a")
	routed.add(conn, e.ID, func() *view { return viewOf(e) })
	for _, e.ClientNames = range [][]string{nil, {"app"}} {
		routed.closeMisrouted(viewOf(e))
		if err := conn.SetDeadline(time.Time{}); (err != nil) != (e.ClientNames != nil) {
			t.Errorf("client names %q: %v", e.ClientNames, err)
		}
	}
}
