package datadir

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

func TestFileGuard(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs := vfs.NewMem()
	db := DatabasePath(fs, "d")
	check(Nest(fs, "d"))
	d, err := Open(fs, "d")
	check(err)
	defer d.Close()
	for _, wantDir := range []bool{true, false, false} {
		check(d.Guard(Identity{}))
		info, err := fs.Stat(db)
		check(err)
		if guard, err := IsGuard(fs, db); !guard || info.IsDir() != wantDir {
			t.Fatalf("placeholder: %v (%v), directory: %v", guard, err, info.IsDir())
		}
		check(UseFileGuard(fs, "d"))
	}
	check(d.Unguard(Identity{}))
	if !absent(fs, db) {
		t.Fatal("Unguard kept the placeholder")
	}

	// Another file of the same size is not a placeholder, and is never removed or replaced.
	check(disk.Replace(fs, db, strings.NewReader(strings.Repeat("x", len(guardText)))))
	check(d.Guard(Identity{}))
	check(d.Unguard(Identity{}))
	if guard, err := IsGuard(fs, db); guard || err != nil {
		t.Fatalf("placeholder: %v, error: %v", guard, err)
	}
}
