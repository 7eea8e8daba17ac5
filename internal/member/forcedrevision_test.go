package member_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestForceNewClusterSkipsLostRevisions forces a cluster twice. Only the first time removes voters.
func TestForceNewClusterSkipsLostRevisions(t *testing.T) {
	l := membertest.NewCluster(t)
	old := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	a, before := old[0], old[0].Local.Revision()
	for _, m := range old[1:] {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, force := range []bool{true, false, true} {
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		a, err = l.Restart(a, func(c *member.Config) { c.ForceNewCluster = force })
		if err != nil {
			t.Fatal(err)
		}
		<-a.Ready()
		if got := a.Local.Revision(); got != before+restoreplan.RevisionBump {
			t.Errorf("forced: %t: revision %d follows %d", force, got, before)
		}
		if id, err := a.Dir.Read(); err != nil || !id.Forced {
			t.Errorf("forced: %t: a salvage could replay the log without the jump: %v", force, err)
		}
		_, err = a.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Revision: before})
		if !errors.Is(err, mvcc.ErrCompacted) {
			t.Errorf("forced: %t: a read of the old history returned %v", force, err)
		}
	}
}
