package migration

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
)

// TestUnreadableWALIsNotASingleMember uses a directory in which only the WAL has a second member.
func TestUnreadableWALIsNotASingleMember(t *testing.T) {
	path := t.TempDir()
	must(t, os.CopyFS(path, os.DirFS("etcddir/testdata/3.7.3")))
	from, err := etcddir.Open(vfs.Default, path, "")
	must(t, err)
	defer from.Close()
	p := Target{follow: true}
	if follow, err := p.shouldFollow(from); !follow || err != nil {
		t.Fatalf("readable WAL: got %v, %v, want true", follow, err)
	}
	must(t, os.RemoveAll(from.WAL))
	if follow, err := p.shouldFollow(from); err == nil {
		t.Errorf("unreadable WAL: got %v, want an error", follow)
	}
}
