package logical

import (
	"errors"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/storage/clusterlist"
)

// A client decodes the catalog with package clusterlist, and must find the same clusters.
func TestClientsListTheActiveEntries(t *testing.T) {
	records := map[uint64]string{drainedRecord: "[]", machinesRecord: "{}"}
	for _, e := range []*Entry{
		{ID: 2, Name: "z", Phase: active},
		{ID: 3, Name: "new", Phase: creating},
		{ID: 4, Name: "gone", Phase: purged},
		{ID: 5, Name: "a", Phase: deleted, ReplacedBy: 6},
		{ID: 6, Name: "a", Phase: creating, Replaces: 5},
		{ID: 7, Name: "z", Phase: creating, Replaces: 2},
	} {
		e.Machines = []string{"m"}
		records[e.ID] = e.Record()
	}
	entries, err1 := Entries(records)
	clusters, err2 := clusterlist.Active(records)
	var got, want []string
	for _, e := range entries {
		if e.Active() {
			want = append(want, e.dirName())
		}
	}
	for _, c := range clusters {
		got = append(got, clusterlist.DirName(c.Name, c.ID))
	}
	if err := errors.Join(err1, err2); err != nil || len(want) != 2 || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	records[8] = (&Entry{ID: 8, Name: "../x", Phase: active}).Record()
	if _, err := clusterlist.Active(records); err == nil {
		t.Error("a name that leaves its directory was accepted")
	}
}
