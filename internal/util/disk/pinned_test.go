package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestCheckPinnedLooksThroughWrappers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	fs := Rereading(Pin(vfs.Default, dir))
	if err := CheckPinned(fs); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := CheckPinned(fs); !errors.Is(err, ErrReplaced) {
		t.Errorf("CheckPinned returned %v for a replaced directory", err)
	}
}
