package logical

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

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
	v := newView(map[uint64]*Entry{2: kept, 3: recovered}, nil)
	for peers, serves := range map[string]bool{
		"recovered down": true, "recovered left": true,
		"0.4.0 down": false, "0.4.0 unaware": false, "down left": false, "": false,
	} {
		g := &gate{
			name: "a", log: slog.New(slog.DiscardHandler), leftBehind: true,
			view: func() *view { return v }, instance: func(uint64) *instance { return nil },
		}
		query := func(peer string, header forwardHeader) map[uint64]uint64 {
			if header.Dismissals && peer != "down" {
				return map[uint64]uint64{}
			}
			return map[string]map[uint64]uint64{
				"recovered": {2: 5, 3: 5}, "unaware": {2: 5, 3: 0}, "left": g.firstRevisions(),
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

func TestUndeleteDoesNotLowerTheRevision(t *testing.T) {
	first := &Entry{ID: 2, Name: "a", Phase: deleted, Machines: []string{"a"}, LastRevision: 9}
	later := &Entry{
		ID: 3, Origin: 2, Name: "a", Phase: deleted, Machines: first.Machines, FirstRevision: 50,
	}
	roster := guardOf("", copiesOf("files")).roster
	for _, later.Released = range []bool{false, true} {
		v := newView(map[uint64]*Entry{2: first, 3: later}, nil)
		for id, allowed := range map[string]bool{"2": later.Released, "3": true} {
			if _, err := planUndeletion(t.Context(), roster, v, id); (err == nil) != allowed {
				t.Errorf("cluster %s, released %t: %v", id, later.Released, err)
			}
		}
	}
}

func TestForeignEntryDoesNotShortenTheRetention(t *testing.T) {
	for _, c := range []struct {
		versions []uint64
		newer    time.Duration
		want     string
	}{
		{[]uint64{3, 2, 2}, time.Second, "4 1h0m0s"},
		{[]uint64{3, 2, 2}, 2 * time.Hour, "3 2h0m0s"},
		{[]uint64{3, 3, 2}, time.Second, "3 1s"},
		{[]uint64{3, 0, 2}, time.Second, "undecided"},
	} {
		machines := copiesOf("none none none")
		for i, s := range machines {
			s.Clusters[1] = clusterStatus{Version: c.versions[i]}
		}
		e := &Entry{ID: 1, Version: 3, Phase: active, Compaction: c.newer}
		own := &catalog{
			log: slog.New(slog.DiscardHandler), roster: guardOf("", machines).roster,
			recorded: map[uint64]*Entry{1: {Version: 2, Phase: active, Compaction: time.Hour}},
			stored:   map[uint64]stored{1: {Entry: e}},
		}
		got := "undecided"
		if next := own.merge(t.Context(), nil, e); next != nil {
			got = fmt.Sprint(next.Version, next.Compaction)
		}
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
