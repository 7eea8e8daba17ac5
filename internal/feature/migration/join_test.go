package migration

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
)

func TestJoinLeavesAnotherMembersLogDirUnchanged(t *testing.T) {
	fs, guard := vfs.NewMem(), "wal/"+datadir.GuardWAL
	err := errors.Join(fs.MkdirAll("wal/log", 0o700),
		disk.Replace(fs, "wal/log/other", strings.NewReader("data")),
		disk.Replace(fs, guard, strings.NewReader("guard")))
	if err != nil {
		t.Fatal(err)
	}
	err = Target{FS: fs, DataDir: "data", LogDir: "wal"}.join(Join{Cluster: 1, ID: 2})
	if !errors.Is(err, datadir.ErrForeign) {
		t.Errorf("got %v, want %v", err, datadir.ErrForeign)
	}
	if _, err := fs.Stat(guard); err != nil {
		t.Error(err)
	}
}
