package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestResolve(t *testing.T) {
	root, _ := filepath.EvalSymlinks(t.TempDir())
	dir, link := filepath.Join(root, "a", "b"), filepath.Join(root, "link")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(dir, link); err != nil {
		t.Skip(err)
	}
	t.Chdir(link)
	for path, want := range map[string]string{
		"": "", link: link, "data/": filepath.Join(dir, "data"),
		"../data": filepath.Join(root, "a", "data"),
	} {
		if got := ResolveIn(vfs.Default, path); got != want {
			t.Errorf("%q: got %q, want %q", path, got, want)
		}
	}
	if got := ResolveIn(vfs.NewMem(), "data"); got != "data" {
		t.Errorf("a path in memory became %q", got)
	}
}
