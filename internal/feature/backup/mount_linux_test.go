package backup

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestCheckMount(t *testing.T) {
	ctx, fs := t.Context(), vfs.NewMem()
	mounted, err1 := archive.OpenDirectory("/proc/self", false) // it is never written
	bare, err2 := archive.OpenDirectory(t.TempDir(), true)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	a := &Archiver{cfg: Config{Home: "/", Scratch: store.Options{FS: fs}}}
	expect := func(what string, s archive.Store, usable bool) {
		t.Helper()
		if err := CheckMount(fs, "/", s); (err == nil) != usable {
			t.Errorf("%s: %v", what, err)
		}
	}
	expect("the first start", bare, true)

	a.cfg.Archive.Store = mounted
	seen := a.remember(ctx, location{}, archive.Origin{Began: time.Unix(1000, 0)})
	if expect("a mounted volume", mounted, true); seen.Mount != "/proc" {
		t.Errorf("the mount point is %q", seen.Mount)
	}

	a.cfg.Archive.Store, seen.Location, seen.Mount = bare, bare.String(), bare.String()
	a.saveLocation(seen)
	expect("a bare mount point", bare, false)
	expect("another location", mounted, true)
	seen = a.remember(ctx, seen, archive.Origin{})
	expect("fragments in the mount point", bare, false)

	err1 = archive.Accept(ctx, bare)
	found, err2 := archive.ReadOrigin(ctx, bare)
	if problem := seen.problem(bare.String(), found, 0); problem != "" {
		t.Fatal(problem, err1, err2)
	}
	a.remember(ctx, seen, found)
	expect("an accepted directory", bare, true)
}

func TestVolumeReturnsAfterAccept(t *testing.T) {
	dir, err := archive.OpenDirectory("/proc/self", false) // it is never written
	if err != nil {
		t.Fatal(err)
	}
	a := &Archiver{cfg: Config{Home: "/", Scratch: store.Options{FS: vfs.NewMem()}}}
	a.cfg.Archive.Store = dir
	began, at := time.Unix(1000, 0), dir.String()
	for _, original := range []archive.Origin{{Began: began}, {}} { // its first run can expire
		substitute := archive.Origin{Began: time.Unix(2000, 0), Accepted: time.Unix(2000, 0)}
		seen := location{Location: at, Began: began, Mount: t.TempDir()}
		seen = a.remember(t.Context(), seen, substitute)
		seen.Mount = "" // the substitute is on the root file system
		if problem := seen.problem(at, original, 0); problem != "" {
			t.Error("the volume has returned, but:", problem)
		}
		a.remember(t.Context(), seen, original)
		seen = readAnyLocation(a.cfg.Scratch.FS, "/")
		if seen.Mount != "/proc" || seen.problem(at, substitute, 0) == "" {
			t.Errorf("the next unmount is not detected with %+v", seen)
		}
		substitute.Accepted = time.Unix(3000, 0)
		if problem := seen.problem(at, substitute, 0); problem != "" {
			t.Error("the substitute was accepted again, but:", problem)
		}
	}
}

// A first run can become readable once the member has the key, but an expired one cannot return.
func TestFirstRunBecomesReadable(t *testing.T) {
	dir, err := archive.OpenDirectory(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	a := &Archiver{cfg: Config{Home: "/", Scratch: store.Options{FS: vfs.NewMem()}}}
	a.cfg.Archive.Store = dir
	found := archive.Origin{Began: time.Unix(1000, 0)}
	for _, unreadable := range []bool{true, false} {
		a.remember(t.Context(), location{}, archive.Origin{Unreadable: unreadable})
		seen := readAnyLocation(a.cfg.Scratch.FS, "/")
		if problem := seen.problem(dir.String(), found, 0); (problem == "") != unreadable {
			t.Errorf("after %+v: %q", seen, problem)
		}
		if a.remember(t.Context(), seen, found).recognizes(archive.Origin{Began: time.Unix(1, 0)}) {
			t.Errorf("after %+v, another archive is not detected", seen)
		}
	}
}
