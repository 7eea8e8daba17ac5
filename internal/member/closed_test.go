package member_test

import (
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestDirectoryIsLockedWhileDatabaseIsOpen closes a member during a read.
func TestDirectoryIsLockedWhileDatabaseIsOpen(t *testing.T) {
	fs := vfs.NewMem()
	s := membertest.OpenReady(t, membertest.SoleConfig(fs))
	view, err := s.Store.View()
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := datadir.Open(fs, "data"); err == nil {
		t.Fatal("the directory was unlocked while its database was open")
	}
	err = view.Close()
	if _, opened := datadir.Open(fs, "data"); err != nil || opened != nil {
		t.Errorf("after the last read: %v, %v", err, opened)
	}
}

// copyWatcher fails if a lock file is read while it is held, as in a copy of an open database.
type copyWatcher struct {
	vfs.FS
	held sync.Map
}

type watchedLock struct {
	io.Closer
	forget func()
}

func (l watchedLock) Close() error {
	l.forget()
	return l.Closer.Close()
}

func (w *copyWatcher) Lock(name string) (io.Closer, error) {
	lock, err := w.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	w.held.Store(name, true)
	return watchedLock{lock, func() { w.held.Delete(name) }}, nil
}

func (w *copyWatcher) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if _, held := w.held.Load(name); held && strings.Contains(name, "/state/") {
		return nil, errors.New("the database is open")
	}
	return w.FS.Open(name, opts...)
}

func TestRecoveryCopiesOnlyClosedDatabases(t *testing.T) {
	fs := vfs.NewMem()
	if err := membertest.OpenReady(t, membertest.SoleConfig(fs)).Close(); err != nil {
		t.Fatal(err)
	}
	member := restore.Survivor{DataDir: "data", Store: store.Options{FS: &copyWatcher{FS: fs}}}
	_, err := member.Recover(t.Context(),
		&restore.Job{Plan: restoreplan.New(), Source: restore.Directory{Path: "data"}})
	if err != nil {
		t.Error(err)
	}
}
