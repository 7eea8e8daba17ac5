package recovery

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/group"
)

func TestRestoreKeepsLaterDrains(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	c := Clusters{Member: member.Config{DataDir: t.TempDir()}}
	for _, fromArchive := range []bool{true, false} {
		opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
		must(store.Create(opts, group.Position{}, nil))
		s, err := store.Open(opts)
		must(err)
		l := &restore.Loaded{Store: s}
		l.Outside.Catalog = map[uint64]string{0: `["m3"]`}
		if fromArchive {
			err = c.FromArchive(t.Context(), l, new(restore.Archive))
		} else {
			err = c.FromSnapshots(t.Context(), l, "")
		}
		must(errors.Join(err, s.Flush(), s.Close()))
		s, err = store.Open(opts)
		must(err)
		if got := s.Catalog().Records[0]; got != `["m3"]` {
			t.Errorf("from the archive %t: the drained machines are %q", fromArchive, got)
		}
		must(s.Close())
	}
}
