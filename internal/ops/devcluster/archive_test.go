package devcluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/updir"
)

// TestArchiveIsRemembered checks that all members share one archive, and that its absolute location
// is kept across runs until it is changed or cleared.
func TestArchiveIsRemembered(t *testing.T) {
	t.Chdir(t.TempDir())
	dir := updir.DefaultDir
	if err := prepareDir(dir); err != nil {
		t.Fatal(err)
	}
	free := func(string) bool { return true }
	l, err := openLayout(dir, 0, 0, free)
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[string]string{
		"": "--archive-key requires --archive", dir: "would be lost",
		dir + "/archive": "would be lost",
		"ftp://x":        "expected a directory", "s3://u:p@b": "credentials are taken",
	} {
		if err := l.setArchive(dir, Archive{At: at, KeyFile: map[string]string{
			"": "key",
		}[at]}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", at, err, want)
		}
	}
	if err := l.setArchive(dir, Archive{At: "backup"}); err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	want := "--archive=" + filepath.Join(here, "backup")
	for range 2 {
		for i := range l.Nodes {
			if args := serveArgs(l, dir, i, nil); !slices.Contains(args, want) {
				t.Errorf("node %d has %q, want %s", i+1, args, want)
			}
		}
		if l, err = openLayout(dir, 0, 0, free); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.setArchive(dir, Archive{}); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, updir.LayoutFile)); err != nil ||
		strings.Contains(string(text), "archive") {
		t.Errorf("%s, %v", text, err)
	}
}
