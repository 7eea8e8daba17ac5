package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestExportRevisionReportsCorruption(t *testing.T) {
	s := mustCreate(t, tolerantOptions(vfs.NewMem()))
	defer mustClose(t, s)
	e, err := s.Export()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	// Export has read the record already, so the view is replaced by one in which it is malformed.
	db := e.view.g.db
	if err := db.Set([]byte("mrevision"), []byte("malformed")); err != nil {
		t.Fatal(err)
	}
	if err := e.view.snap.Close(); err != nil {
		t.Fatal(err)
	}
	e.view.snap = db.NewSnapshot()

	if _, err := e.Revision(); !errors.Is(err, ErrDamaged) {
		t.Errorf("Revision returned %v, want ErrDamaged", err)
	}
	if !s.Damage().Encountered {
		t.Error("the store has not recorded the corruption")
	}
}
