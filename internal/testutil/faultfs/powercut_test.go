package faultfs

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestOnlyRepeatedStatesAreSkipped(t *testing.T) {
	must := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	c, checks := NewCutter(0), 0
	c.Set(func(*vfs.MemFS, string) { checks++ })
	cut := func(name string, want int) {
		t.Helper()
		checks = 0
		if c.Cut(name); checks != want {
			t.Errorf("%s: %d states were checked, want %d", name, checks, want)
		}
	}
	cut("empty", 1)
	cut("unchanged, without SkipRepeats", 1)
	c.SkipRepeats = true
	cut("unchanged", 0)
	must(nil, c.Mem.MkdirAll("d", 0o700))
	cut("a new directory", 1)
	f, err := c.Mem.Create("d/f", vfs.WriteCategoryUnspecified)
	must(f, err)
	for _, content := range []string{"", "a", "b"} {
		must(f.WriteAt([]byte(content), 0))
		cut("content "+content, 1)
	}
	must(nil, c.Mem.Rename("d/f", "d/g"))
	cut("a new name", 1)
	c.Between(func() {})
	cut("new expectations", 2)
}
