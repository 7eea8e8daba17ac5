package recovery

import (
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/logical"
)

func TestMachineNamedArchiveIsSurveyed(t *testing.T) {
	root := Survey{Sources: []*Source{{
		Report: Report{Name: ArchiveName, State: Running},
		facts:  facts{clusters: map[uint64]bootstrap.ClusterPosition{1: {Index: 9, Quorum: true}}},
	}}}
	e := &logical.Entry{ID: 1, Machines: []string{ArchiveName}}
	_, err := root.surveyCluster(t.Context(), e, false).Choose("")
	if ProcedureOf(err) != NoRecovery {
		t.Errorf("a logical cluster with a quorum: %v", err)
	}
}
