package logical

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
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
		g := guardOf("", machines)
		if _, err := planUndeletion(t.Context(), g.roster, g.view(),
			"shop"); (err == nil) != allowed {
			t.Errorf("%s: %v", last, err)
		}
	}
}

func TestLeftBehindMachineServesOnlyKeptClusters(t *testing.T) {
	kept := &Entry{ID: 2, Phase: active, Machines: []string{"a", "b", "c"}, FirstRevision: 5}
	recovered := &Entry{ID: 3, Phase: active, Machines: kept.Machines}
	g := &gate{
		name: "a", log: slog.New(slog.DiscardHandler), leftBehind: true,
		view:     func() *view { return newView(map[uint64]*Entry{2: kept, 3: recovered}, nil) },
		instance: func(uint64) *instance { return nil },
	}
	g.consult("", func(_ string, query forwardHeader) map[uint64]uint64 {
		if query.Dismissals {
			return map[uint64]uint64{}
		}
		return map[uint64]uint64{2: 5, 3: 5}
	})
	for _, e := range g.view().sorted {
		if _, dismissed := g.dismissed.Load(e.ID); dismissed != (e == recovered) {
			t.Errorf("cluster %d is dismissed: %t", e.ID, dismissed)
		}
	}
}
