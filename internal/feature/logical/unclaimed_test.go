package logical

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestUnreadableEntryKeepsItsDirectoryClaimed matters because the report advises deleting the
// directories that are unclaimed.
func TestUnreadableEntryKeepsItsDirectoryClaimed(t *testing.T) {
	const kept, stray = "clusters/blog-9c1febc0656492cb", "clusters/shop-1c1febc0656492cb"
	disk := files{fs: vfs.NewMem(), dir: "clusters"}
	for _, path := range []string{kept, kept + ".json", stray} { // reading a directory fails
		if err := disk.fs.MkdirAll(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	paths, err := disk.unclaimed(new(view))
	if err != nil || !slices.Equal(paths, []string{stray}) {
		t.Errorf("unclaimed: %q, %v", paths, err)
	}
}
