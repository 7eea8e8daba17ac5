//go:build unix

package cdc

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRotation(t *testing.T) {
	before, after, mark := lineOf("2", "a")+"\n", lineOf("3", "b")+"\n", "(position)\n"
	for name, c := range map[string]struct {
		rotate func(path string) error
		want   string
	}{
		"renamed":   {func(path string) error { return os.Rename(path, path+".1") }, mark + after},
		"deleted":   {os.Remove, before + after},
		"truncated": {func(path string) error { return os.Truncate(path, 0) }, before + after},
	} {
		path := filepath.Join(t.TempDir(), "changes")
		f, err := openFile(path)
		must(t, err)
		r := &rotatingFile{
			file: f, firstLine: func() []byte { return []byte(mark) }, note: t.Logf,
		}
		must(t, r.deliver(t.Context(), []byte(before)))
		must(t, c.rotate(path))
		must(t, r.deliver(t.Context(), []byte(after)))
		must(t, r.Close())
		if got, err := os.ReadFile(path); string(got) != c.want {
			t.Errorf("%s: the new file has %q, %v", name, got, err)
		}
	}
}

func TestRotationWhileStopped(t *testing.T) {
	c, path := startCluster(t), filepath.Join(t.TempDir(), "changes")
	r := c.run(Flags{To: path, HasFrom: true})
	awaitInFile(t, path, "progress")
	r.end()
	c.put("missed")
	must(t, os.Rename(path, path+".1"))
	r = c.run(Flags{To: path})
	c.put("later")
	awaitInFile(t, path, `"later"`)
	r.end()
	expectInFile(t, path, `"missed"`)
}
