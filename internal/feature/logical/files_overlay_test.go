package logical

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// lowerLayerFS cannot rename anything, like overlayfs for the directories of a lower layer.
type lowerLayerFS struct{ vfs.FS }

func (lowerLayerFS) Rename(string, string) error { return syscall.EXDEV }

func TestRemoveOnOverlayFS(t *testing.T) {
	for _, path := range []string{"clusters/shop-1", "clusters/shop-1/1"} {
		fs := vfs.NewMem()
		err := errors.Join(disk.MakeDir(fs, "clusters/shop-1/1/state"),
			disk.Replace(fs, "clusters/shop-1/1/IDENTITY", strings.NewReader("text")),
			files{lowerLayerFS{fs}, "clusters"}.remove(path))
		if exists, _ := disk.Exists(fs, path); err != nil || exists {
			t.Errorf("%s was not deleted: %v", path, err)
		}
	}
}
