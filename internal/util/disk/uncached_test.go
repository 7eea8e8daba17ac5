package disk

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestReadsARealFile uses sizes and offsets that direct I/O would reject.
func TestReadsARealFile(t *testing.T) {
	r := &UncachedReader{FS: vfs.Default}
	for _, size := range []int{1, align, windowBytes, 2*windowBytes + 77} {
		want, path := make([]byte, size), filepath.Join(t.TempDir(), "file")
		_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(want) // never fails
		if err := os.WriteFile(path, want, 0o600); err != nil {
			t.Fatal(err)
		}
		r.Reset(path)
		for _, from := range []int{size / 3, size, 0} {
			got, err := io.ReadAll(io.NewSectionReader(r, int64(from), 1<<30))
			if err != nil || !slices.Equal(got, want[from:]) {
				t.Errorf("read %d of %d bytes from offset %d: %v", len(got), size, from, err)
			}
		}
	}
}
