//go:build unix

package witness

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestWriteAsRootKeepsTheOwner(t *testing.T) {
	const user = 65534
	d := newDirectory(t.TempDir())
	version, err := d.swap(t.Context(), "name", "", []byte("1"))
	must(t, err)
	if err := os.Chown(filepath.Join(d.root, "name", "1"), user, user); err != nil ||
		os.Geteuid() != 0 {
		t.Skip("SKIPPED: changing file owners requires root")
	}
	_, err = d.swap(t.Context(), "name", version, []byte("2"))
	must(t, err)
	for _, name := range []string{"", recordFile} {
		info, err := os.Stat(filepath.Join(d.root, "name", "2", name))
		must(t, err)
		if owner := info.Sys().(*syscall.Stat_t).Uid; owner != user {
			t.Errorf("%s belongs to user %d", info.Name(), owner)
		}
	}
}
