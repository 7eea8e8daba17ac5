package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// memoryDisk is an in-memory disk without permissions.
type memoryDisk struct{ vfs.FS }

func (d memoryDisk) mkdir(path string, _ sharing) error { return d.MkdirAll(path, 0o700) }

func (d memoryDisk) createPrivate(path string, _ sharing) (vfs.File, error) {
	return d.Create(path, vfs.WriteCategoryUnspecified)
}

const cutPlace = "/mount/backups/archive"

// cutScript lists the objects to write, in order. A repeated name replaces the earlier object.
var cutScript = []struct{ name, text string }{
	{"run/end", "first"}, {"run/base/part", strings.Repeat("long", 3000)},
	{"run/end", "second"},
}

// writeScript runs the script from step *done on, incrementing *done after each step. It calls
// before ahead of each disk mutation, which fails if before returns an error.
func writeScript(ctx context.Context, mem *vfs.MemFS, done *int, before func() error) error {
	d := &Directory{path: cutPlace, disk: memoryDisk{
		errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				return before()
			}
			return nil
		})),
	}}
	_, err := mem.Stat(cutPlace)
	d.missing.Store(err != nil)
	for ; *done < len(cutScript); *done++ {
		o := cutScript[*done]
		err := d.Create(ctx, o.name, []byte(o.text))
		if errors.Is(err, ErrExists) {
			err = d.Put(ctx, o.name, []byte(o.text))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkScript verifies that the completed steps are on disk and that the next one is atomic.
func checkScript(t *testing.T, mem *vfs.MemFS, done int, when string) {
	t.Helper()
	const none = "no file"
	for _, o := range cutScript {
		after := func(steps int) string {
			text := none
			for _, step := range cutScript[:min(steps, len(cutScript))] {
				if step.name == o.name {
					text = step.text
				}
			}
			return text
		}
		got := []byte(none)
		f, err := mem.Open(path.Join(cutPlace, o.name))
		if err == nil {
			got, err = io.ReadAll(f)
			_ = f.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) ||
			string(got) != after(done) && string(got) != after(done+1) {
			t.Fatalf("%s, after %d objects: %s has %.20q, want %.20q (%v)", when, done, o.name,
				got, after(done), err)
		}
	}
}

// TestDirectoryCrashAtEachOperation cuts the power before each file operation on a new archive,
// and again before each operation of the process that resumes it.
func TestDirectoryCrashAtEachOperation(t *testing.T) {
	rng, cuts := rand.New(rand.NewPCG(1, 1)), 0
	var write func(mem *vfs.MemFS, done int, before string)
	write = func(mem *vfs.MemFS, done int, before string) {
		ops := 0
		cut := func() error {
			ops++
			for _, kept := range []int{0, 50, 100} {
				cuts++
				left := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
				when := fmt.Sprintf("%soperation %d, %d %% kept", before, ops, kept)
				checkScript(t, left, done, when)
				if before == "" {
					write(left, done, when+", then ")
				}
			}
			return nil
		}
		if err := errors.Join(writeScript(t.Context(), mem, &done, cut), cut()); err != nil {
			t.Fatal(before, err)
		}
	}
	write(vfs.NewCrashableMem(), 0, "")
	if cuts < 1000 {
		t.Errorf("only %d cuts", cuts)
	}
}

// TestDirectoryAfterAKill checks that a process syncs the directories that a killed predecessor
// created but did not sync.
func TestDirectoryAfterAKill(t *testing.T) {
	for at, killed := 0, true; killed; at++ {
		mem, done, ops := vfs.NewCrashableMem(), 0, 0
		killed = writeScript(t.Context(), mem, &done, func() error {
			if ops++; ops > at {
				return errors.New("killed")
			}
			return nil
		}) != nil
		if err := writeScript(t.Context(), mem, &done, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		checkScript(t, mem.CrashClone(vfs.CrashCloneCfg{}), done, fmt.Sprint("killed at ", at))
	}
}
