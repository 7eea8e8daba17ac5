package member

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
)

func TestBumpedImportIsServed(t *testing.T) {
	s, _ := newTestServer(t)
	s.mustPut(t, "key", "old")
	s.mustPut(t, "key", "new")
	cfg := importConfig(vfs.NewMem())
	if _, err := importSnapshot(cfg, snapshotOf(t, s), 1000); err != nil {
		t.Fatal(err)
	}
	member, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	req := &pb.RangeRequest{Key: []byte("key"), Serializable: true}
	got, err := member.Keys.Range(t.Context(), req)
	if err != nil || got.Header.Revision != 1003 || string(got.Kvs[0].Value) != "new" {
		t.Errorf("got %v, %v", got, err)
	}
	req.Revision = 1002
	if _, err := member.Keys.Range(t.Context(), req); !errors.Is(err, store.ErrCompacted) {
		t.Errorf("read before the bumped revision: %v", err)
	}
}
