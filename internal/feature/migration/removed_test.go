package migration

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// TestRemovedMemberStaysRemoved checks that etcd's retained files are not migrated again when a new
// member starts in the directory of a migrated member that was removed.
func TestRemovedMemberStaysRemoved(t *testing.T) {
	path := t.TempDir()
	from := filepath.Join("etcddir", "testdata", "3.7.3", etcddir.Name)
	if err := os.CopyFS(filepath.Join(path, etcddir.Name), os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	p := Target{
		FS: vfs.Default, DataDir: path, Name: "a", Rules: defaults,
		Logger: slog.New(slog.DiscardHandler),
	}
	if err := p.Prepare(); err != nil {
		t.Fatal(err)
	}
	d, err := datadir.Open(p.FS, path)
	if err != nil {
		t.Fatal(err)
	}
	id, err := d.Read()
	id.Removed = true
	if err := errors.Join(err, d.Write(id), d.Close()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.Prepare(), datadir.Forget(p.FS, path, id.Cluster)); err != nil {
		t.Fatal(err)
	}
	if err := p.Prepare(); err != nil {
		t.Fatal(err)
	}
	if id, err := datadir.ReadIdentity(p.FS, path); !errors.Is(err, datadir.ErrForeign) {
		t.Errorf("the removed member is back: %+v, %v", id, err)
	}
}
