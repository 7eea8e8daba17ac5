package logical

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica/group"
)

func TestTenantOutlastsItsClusters(t *testing.T) {
	first := &Entry{ID: 2, Name: "a", Phase: deleted, ClientNames: []string{"leaked"}}
	latest := &Entry{
		ID: 3, Origin: 2, Name: "a", Phase: deleted, FirstRevision: 50, LastRevision: 70,
		ClientNames: []string{"fresh"},
	}
	rolledBack := &Entry{ID: 4, Origin: 2, Name: "a", Phase: purged, FirstRevision: 90}
	v := newView(map[uint64]*Entry{2: first, 3: latest, 4: rolledBack}, nil)
	tenant := first.TenantIn(v.sorted)
	if got, err := v.findArchived("a"); got != latest || tenant.RevisionFloor() != 70 {
		t.Errorf("the name selects %v (%v), with the floor %d", got, err, tenant.RevisionFloor())
	}
	e, _ := tenant.Restrict(first, v.sorted)
	if got := fmt.Sprint(e.ClientNames, e.FormerClientNames); got != "[fresh] [leaked]" {
		t.Errorf("the current and former names are %s", got)
	}
	owner := &Entry{ID: 5, Phase: active, ClientNames: []string{"fresh"}}
	if e, warning := tenant.Restrict(first, []*Entry{owner}); e != first || warning == "" {
		t.Errorf("next to the earlier owner of its name: %v, %q", e.ClientNames, warning)
	}
}

func TestRestoreRequiresDiskSpaceForItsData(t *testing.T) {
	c := &creation{service: &service{env: env{name: "a"}}, restoredBytes: 1 << 30}
	var machines []*machineStatus
	for _, name := range letters("ab") {
		free := &clusterspb.MachineCapacity{DiskBytes: new(int64(100 << 20))}
		machines = append(machines, &machineStatus{name: name, Capacity: free})
	}
	if p := c.plannerFor(viewOf(), machines, new(Entry)); !p.usable("a") || p.usable("b") {
		t.Errorf("the excluded machines are %v", p.excluded)
	}
}

func TestOnlyARemovalRemovesAMachine(t *testing.T) {
	e := &Entry{Phase: active, Machines: []string{"late", "removed", "replaced", "back", "new"}}
	next := machineRecords{"late": 1, "removed": 2, "replaced": 3, "back": removedMachine}.next(
		newView(map[uint64]*Entry{2: e}, nil),
		[]store.Member{{ID: 4, Name: "replaced"}, {ID: 5, Name: "back"}}, []group.MemberID{2, 3})
	if got := next.removed(); !slices.Equal(got, []string{"removed"}) {
		t.Errorf("got %v", got)
	}
}

func TestUndeleteRequiresACopy(t *testing.T) {
	for last, allowed := range map[string]bool{"files": true, "down": true, "none": false} {
		machines := copiesOf("none none " + last)
		for _, s := range machines {
			s.Clusters[1] = clusterStatus{NoFiles: s.err == nil && !s.Clusters[1].HasCopy}
		}
		o := guardOf("", machines).observe(t.Context(), statusQuery{})
		if _, err := o.undeletion(o.entries[1]); (err == nil) != allowed {
			t.Errorf("%s: %v", last, err)
		}
	}
}

func TestUndeleteDoesNotTakeAReservedPort(t *testing.T) {
	for _, released := range []bool{false, true} {
		e := placed(deleted, "a")
		e.Released = true
		o := observationOf(e, "files")
		o.view = viewOf(e, &Entry{ID: 5, Name: "b", Port: 1, Phase: deleted, Released: released})
		if _, err := o.undeletion(e); (err == nil) != released {
			t.Errorf("the port is released: %t; got %v", released, err)
		}
	}
}

func TestLeftBehindMachineServesOnlyKeptClusters(t *testing.T) {
	kept := &Entry{ID: 2, Phase: active, Machines: []string{"a", "b", "c"}, FirstRevision: 5}
	recovered := &Entry{ID: 3, Phase: active, Machines: kept.Machines}
	v := newView(map[uint64]*Entry{2: kept, 3: recovered}, nil)
	for peers, serves := range map[string]bool{
		"recovered down": true, "recovered left": true,
		"0.4.0 down": false, "0.4.0 joined": false, "down left": false, "": false,
	} {
		root := member.Config{Name: "a", FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)}
		m := assemble(Config{Root: root, LeftBehind: true})
		t.Cleanup(m.Close)
		g := m.gate
		m.catalog.latest.Store(v)
		query := func(peer string, header forwardHeader) map[uint64]uint64 {
			if header.Dismissals && peer != "down" {
				return map[uint64]uint64{}
			}
			return map[string]map[uint64]uint64{
				"recovered": {2: 5, 3: 5}, "joined": {2: 5, 3: 0}, "left": g.firstRevisions(1),
			}[peer]
		}
		g.dismissUnconfirmed(strings.Fields(peers), query)
		for _, e := range v.sorted {
			if _, dismissed := g.dismissed.Load(e.ID); dismissed == (serves && e == kept) {
				t.Errorf("peers %q: cluster %d is dismissed: %t", peers, e.ID, dismissed)
			}
		}
	}
}

func TestOnlyTheRecoveredRootConfirmsACopy(t *testing.T) {
	for name, root := range map[string]store.MemberTable{
		"recovered": {Lineage: "new", Rows: []store.Member{{ID: 2}}},
		"unaware":   {Lineage: "earlier", Rows: []store.Member{{ID: 1}, {ID: 2}}},
		"outdated":  {Rows: []store.Member{{ID: 2}}},
	} {
		if confirms := wasRecoveredWithout(root, 1); confirms != (name == "recovered") {
			t.Errorf("%s: the peer confirms: %t", name, confirms)
		}
	}
}

func TestUndeleteDoesNotLowerTheRevision(t *testing.T) {
	first := &Entry{ID: 2, Name: "a", Phase: deleted, Machines: []string{"a"}, LastRevision: 9}
	later := &Entry{
		ID: 3, Origin: 2, Name: "a", Phase: deleted, Machines: first.Machines, FirstRevision: 50,
	}
	for _, later.Released = range []bool{false, true} {
		v := newView(map[uint64]*Entry{2: first, 3: later}, nil)
		o := &observation{view: v, machines: copiesOf("files")}
		for id, allowed := range map[uint64]bool{2: later.Released, 3: true} {
			if _, err := o.undeletion(v.entries[id]); (err == nil) != allowed {
				t.Errorf("cluster %d, released %t: %v", id, later.Released, err)
			}
		}
	}
}

func TestSoleMemberConsultsPeersWithoutTheRootsDatabase(t *testing.T) {
	m := assemble(Config{Root: member.Config{
		Name: "a", FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler),
		InitialCluster: map[string][]string{"a": {"http://a"}, "b": {"http://b"}},
	}})
	t.Cleanup(m.Close)
	sole := &Entry{ID: 2, Phase: active, Machines: []string{"a"}}
	m.catalog.latest.Store(newView(map[uint64]*Entry{2: sole}, nil))
	if got := m.gate.peersToConsult("lost"); !slices.Equal(got, []string{"http://b"}) {
		t.Errorf("got %q", got)
	}
}
