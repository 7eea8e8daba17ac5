package replica

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestBackgroundFileRetriesItsNewestContent(t *testing.T) {
	for _, contents := range [][]string{{"new"}, {"old", "new"}} {
		synctest.Test(t, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "missing")
			m := &Member{
				cfg:  Config{FS: vfs.Default, Dir: dir, Logger: slog.New(slog.DiscardHandler)},
				stop: make(chan struct{}),
			}
			f := backgroundFile{member: m, name: "file"}
			for _, content := range contents {
				f.save([]byte(content))
				synctest.Wait()
			}
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			m.running.Wait()
			if got, err := os.ReadFile(filepath.Join(dir, "file")); string(got) != "new" {
				t.Errorf("after %q, the file contains %q: %v", contents, got, err)
			}

			f.name = "missing/file" // must not keep the member from stopping
			f.save(nil)
			close(m.stop)
			m.running.Wait()
		})
	}
}
