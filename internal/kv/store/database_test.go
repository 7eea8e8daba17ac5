package store

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestFatalPebbleEvents checks that failed writes and corruption are fatal, and that other
// background errors are not.
func TestFatalPebbleEvents(t *testing.T) {
	full := errors.New("full")
	for _, c := range []struct {
		name  string
		event func(*pebble.EventListener)
		ends  bool
	}{
		{"a failed flush", func(l *pebble.EventListener) {
			l.FlushEnd(pebble.FlushInfo{Err: full})
			l.BackgroundError(full)
		}, true},
		{"an empty flush", func(l *pebble.EventListener) {
			l.FlushEnd(pebble.FlushInfo{Err: errors.New("empty table")})
			l.BackgroundError(full)
		}, false},
		{"a failed compaction", func(l *pebble.EventListener) {
			l.CompactionEnd(pebble.CompactionInfo{Err: full})
		}, true},
		{"a canceled compaction", func(l *pebble.EventListener) {
			l.CompactionEnd(pebble.CompactionInfo{Err: pebble.ErrCancelledCompaction})
		}, false},
		{"damage", func(l *pebble.EventListener) {
			l.DataCorruption(pebble.DataCorruptionInfo{Path: "x", Details: full})
		}, true},
		{"corruption in the background", func(l *pebble.EventListener) {
			l.BackgroundError(pebble.ErrCorruption)
		}, true},
		{"anything else", func(l *pebble.EventListener) { l.BackgroundError(full) }, false},
	} {
		var ended error
		o := Options{FS: vfs.NewMem(), Fatal: func(err error) { ended = err }}.withDefaults()
		c.event(newListener(o, o.newDiskMonitor()))
		if (ended != nil) != c.ends {
			t.Errorf("%s: %v", c.name, ended)
		}
	}
}

// TestFailedWritesAreFatal injects a write error and checks that it reaches Options.Fatal through
// Pebble.
func TestFailedWritesAreFatal(t *testing.T) {
	var failing atomic.Bool
	fail := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") {
			return syscall.EIO
		}
		return nil
	})
	ended := make(chan error, 100)
	opts := testOptions(errorfs.Wrap(vfs.NewMem(), fail))
	opts.Fatal = func(err error) {
		failing.Store(false) // Pebble retries, and must succeed so that the test can close it
		ended <- err
	}
	s := mustCreate(t, opts)
	mustApply(t, s, put("k", "v"))
	failing.Store(true)
	mustFlush(t, s)
	if err := <-ended; !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "flush") {
		t.Errorf("Fatal was called with %v", err)
	}
	mustClose(t, s)
}

// noDiskUsageFS cannot report its free space.
type noDiskUsageFS struct{ vfs.FS }

func (noDiskUsageFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{},
		syscall.EIO
}

// TestDiskUsageErrorIsNotFatal covers Pebble's background check of free disk space.
func TestDiskUsageErrorIsNotFatal(t *testing.T) {
	var log bytes.Buffer
	opts := testOptions(noDiskUsageFS{vfs.NewMem()})
	opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	opts.Fatal = func(err error) { t.Errorf("Fatal was called: %v", err) }
	s := mustCreate(t, opts)
	mustApply(t, s, put("k", "v"))
	mustFlush(t, s)
	mustClose(t, s)
	mustClose(t, mustOpen(t, opts))
	if strings.Contains(log.String(), "background") {
		t.Errorf("Pebble has reported the error as a failure: %s", log.String())
	}
}

// TestInterruptedSyncs checks that EINTR from fsync is not fatal.
func TestInterruptedSyncs(t *testing.T) {
	calls := 0
	interrupt := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData {
			calls++
			if calls%2 == 1 {
				return syscall.EINTR
			}
		}
		return nil
	})
	opts := testOptions(errorfs.Wrap(vfs.NewMem(), interrupt))
	opts.Fatal = func(err error) { t.Errorf("Fatal was called: %v", err) }
	s := mustCreate(t, opts)
	mustApply(t, s, put("k", "v"))
	mustFlush(t, s)
	mustClose(t, s)
	if calls == 0 {
		t.Error("nothing was interrupted")
	}
}

// formatOf returns the Pebble format on disk, which is what an older binary would find.
func formatOf(t *testing.T, s *Store) pebble.FormatMajorVersion {
	t.Helper()
	g := s.acquire()
	defer s.release(g)
	desc, err := pebble.Peek(s.opts.join(g.name), s.opts.FS)
	if err != nil || desc.FormatMajorVersion != pebbledb.Unwrap(g.db).FormatMajorVersion() {
		t.Fatalf("%v on disk, %v in use: %v", desc.FormatMajorVersion,
			pebbledb.Unwrap(g.db).FormatMajorVersion(),
			err)
	}
	return desc.FormatMajorVersion
}

// TestFirstFormat protects rollback to the first release, which reads format 24 and nothing newer.
func TestFirstFormat(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	if got := formatOf(t, s); got != 24 {
		t.Errorf("a new database has format %d, but the first release reads only up to 24", got)
	}
	if err := setVersion(t, s, "3.7.0"); err != nil {
		t.Fatal(err)
	}
	if got := formatOf(t, s); got != 24 {
		t.Errorf("at the first release's cluster version, the database has format %d, but that "+
			"release reads only up to 24", got)
	}
}

// TestFormatFollowsClusterVersion checks that the format is upgraded only when the cluster version
// rises, that this also holds for a received snapshot, and that the upgrade is permanent.
func TestFormatFollowsClusterVersion(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.formats = []databaseFormat{
		{Version{}, uint64(pebble.FormatColumnarBlocks)},
		{Version{Major: 3, Minor: 8}, uint64(pebble.FormatTableFormatV6)},
		{Version{Major: 4}, uint64(pebble.FormatValueSeparation)},
	}
	want := func(s *Store, format pebble.FormatMajorVersion) {
		t.Helper()
		if got := formatOf(t, s); got != format {
			t.Errorf("format %d, want %d", got, format)
		}
	}
	s := mustCreate(t, opts)
	want(s, pebble.FormatColumnarBlocks)
	for _, version := range []string{"3.0.0", "3.7.0"} {
		if err := setVersion(t, s, version); err != nil {
			t.Fatal(err)
		}
		mustFlush(t, s)
		mustClose(t, s)
		s = mustOpen(t, opts)
		want(s, pebble.FormatColumnarBlocks)
	}
	if err := setVersion(t, s, "3.8.0"); err != nil {
		t.Fatal(err)
	}
	want(s, pebble.FormatTableFormatV6)
	mustApply(t, s, put("k", "v"))

	other := opts
	other.FS = vfs.NewMem()
	to := mustCreate(t, other)
	defer mustClose(t, to)
	want(to, pebble.FormatColumnarBlocks)
	transfer(t, s, to)
	want(to, pebble.FormatTableFormatV6)

	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	want(s, pebble.FormatTableFormatV6)
	mustClose(t, s)

	// Simulate a member that could not upgrade the format when the version rose.
	later := opts
	later.formats = []databaseFormat{
		opts.formats[0], {Version{Major: 3, Minor: 8}, uint64(pebble.FormatValueSeparation)},
	}
	s = mustOpen(t, later)
	want(s, pebble.FormatValueSeparation)
	mustClose(t, s)
}

// TestNewerDatabase checks the error after a rollback to a binary that is too old.
func TestNewerDatabase(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	mustClose(t, mustCreate(t, opts))
	dir := opts.join(dbName(1))
	names, err := opts.FS.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, "marker.format-version.") {
			newer := name[:strings.LastIndex(name, ".")] + ".999"
			if err := opts.FS.Rename(opts.FS.PathJoin(dir, name), opts.FS.PathJoin(dir,
				newer)); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, err = Open(opts)
	if !errors.Is(err, ErrNewerFormat) ||
		!strings.Contains(err.Error(), "run the newer Kvorum version") {
		t.Errorf("got %v", err)
	}

	// A lack of file descriptors must not make the database look corrupt, which starts a repair.
	for failing := 1; failing < 10; failing++ {
		listings, limited := 0, opts
		limited.FS = errorfs.Wrap(opts.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpList || op.Path != dir {
				return nil
			}
			listings++
			if listings < failing {
				return nil
			}
			return &os.PathError{Op: "open", Path: dir, Err: syscall.EMFILE}
		}))
		if _, err := Open(limited); err == nil || errors.Is(err, ErrDamaged) {
			t.Errorf("with errors from listing %d on: %v", failing, err)
		}
	}
}
