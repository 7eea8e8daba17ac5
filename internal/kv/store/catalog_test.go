package store

import (
	"errors"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
)

func TestCatalog(t *testing.T) {
	opts, notified := testOptions(vfs.NewMem()), 0
	s := mustCreate(t, opts)
	set := func(version, id uint64, record string) error {
		req := new(pb.InternalRaftRequest)
		command.SetExtension(req, command.Extension{
			Catalog: &command.CatalogChange{IfVersion: version, ID: id, Record: []byte(record)},
		})
		return apply(t, s, req)[0].Err
	}
	if err := set(0, 7, "early"); !errors.Is(err, ErrFeatureLevel) {
		t.Errorf("at feature level 0: %v", err)
	}
	mustApply(t, s, upgradeTo(s, level.Catalog))
	if err := errors.Join(set(0, 7, "a"), set(1, 0, "b"), set(2, 7, "c")); err != nil {
		t.Fatal(err)
	}
	if err := set(2, 8, "stale"); !errors.Is(err, ErrCatalogChanged) {
		t.Errorf("with an old version: %v", err)
	}
	want := Catalog{3, map[uint64]string{0: "b", 7: "c"}}
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	defer mustClose(t, s)

	other := testOptions(vfs.NewMem())
	other.CatalogChanged = func() { notified++ }
	follower := mustCreate(t, other)
	defer mustClose(t, follower)
	transfer(t, s, follower)
	if !reflect.DeepEqual(s.Catalog(), want) || !reflect.DeepEqual(follower.Catalog(), want) ||
		notified != 1 {
		t.Errorf("after a restart: %v; after a snapshot: %v, with %d notifications", s.Catalog(),
			follower.Catalog(), notified)
	}
}
