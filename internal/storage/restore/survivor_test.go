package restore

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

// fullFS reports that freeBytes are left.
type fullFS struct {
	vfs.FS
	freeBytes uint64
}

func (f *fullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.freeBytes, TotalBytes: 1 << 40}, nil
}

func TestRecoveryWarnsOfASmallDisk(t *testing.T) {
	m := bootstrap(t)
	must(t, m.close())
	small := &fullFS{FS: m.Store.FS}
	s := Survivor{DataDir: m.DataDir, Store: options(small, m.DataDir)}
	ownBytes := uint64(datadir.MemberBytes(small, m.DataDir, m.Identity()))
	small.freeBytes = 2 * ownBytes
	if err := s.CheckSpace(); err == nil || !strings.Contains(err.Error(), "free up") {
		t.Errorf("with twice the member's size: got %v", err)
	}
	small.freeBytes = 3 * ownBytes
	must(t, s.CheckSpace())
}

// shrinkingSource lets the disk fill up once the recovered database has been built.
type shrinkingSource struct {
	Source
	disk *fullFS
}

func (s shrinkingSource) Load(ctx context.Context, opts store.Options) (*Loaded, error) {
	defer func() { s.disk.freeBytes = 1 }()
	return s.Source.Load(ctx, opts)
}

func TestRecoveryWithoutSpaceLeavesNoCopy(t *testing.T) {
	m := bootstrap(t)
	m.write(put("key", "value"))
	must(t, m.close())
	small := &fullFS{FS: m.Store.FS, freeBytes: 1 << 30}
	s := Survivor{DataDir: m.DataDir, Store: options(small, m.DataDir)}
	source := Directory{Path: m.DataDir}
	_, err := s.Recover(t.Context(),
		&Job{Plan: restoreplan.New(), Source: shrinkingSource{source, small}})
	if err == nil || !strings.Contains(err.Error(), "run the command again") {
		t.Fatalf("got %v", err)
	}
	names, err := small.List(m.DataDir)
	must(t, err)
	isCopy := func(name string) bool { return strings.HasPrefix(name, datadir.RecoveryCopyPrefix) }
	if slices.ContainsFunc(names, isCopy) {
		t.Errorf("the failed recovery has left %v", names)
	}
	small.freeBytes = 1 << 30
	_, err = s.Recover(t.Context(), &Job{Plan: restoreplan.New(), Source: source})
	must(t, err)
	m.open()
	if m.store.Keys() != 1 {
		t.Errorf("the second attempt has recovered %d keys", m.store.Keys())
	}
}
