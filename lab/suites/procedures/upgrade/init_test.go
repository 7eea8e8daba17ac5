package upgrade

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestInitDirectory extends and renews a directory that the first release with "kvorum init" has
// written. It is generated instead of recorded, because it consists of private keys.
func TestInitDirectory(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), harness.Program(t, "kvorum")
	harness.RunIn(t, dir, harness.Release(t, "0.5.0"), "init", "prod", "a=127.0.0.1",
		"b=127.0.0.2", "--client=app", "--archive="+filepath.Join(dir, "archive"))
	files, kept := os.DirFS(filepath.Join(dir, "prod")), map[string][]byte{}
	must(t, fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && (strings.HasSuffix(name, ".key") || strings.HasSuffix(name, "ca.crt")) {
			kept[name], err = fs.ReadFile(files, name)
		}
		return err
	}))
	if kept["ca.key"] == nil {
		t.Fatal("the release has written no ca.key")
	}

	harness.RunIn(t, dir, now, "init", "prod", "c=127.0.0.3", "--renew")
	for name, want := range kept {
		if got, err := fs.ReadFile(files, name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has changed (%v)", name, err)
		}
	}
	config, err := fs.ReadFile(files, "c/kvorum.yaml")
	must(t, err)
	for _, setting := range []string{"127.0.0.1", "127.0.0.2", filepath.Join(dir, "archive")} {
		if !bytes.Contains(config, []byte(setting)) {
			t.Errorf("the new member's configuration lacks %s", setting)
		}
	}
}
