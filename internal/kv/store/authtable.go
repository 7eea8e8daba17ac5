package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// authTable holds the auth state of an open database and keeps it consistent with the keys.
type authTable struct {
	current atomic.Pointer[auth.State] // immutable; replaced by the apply goroutine
	// committing is closed when the keys that correspond to current become readable. It is nil if
	// they already are.
	committing atomic.Pointer[chan struct{}]
}

// load returns the auth state. It waits until subsequent key reads are at least as recent as that
// state.
func (t *authTable) load() *auth.State {
	// commit sets committing before current, and load reads them in the opposite order. If state
	// is new, committing is therefore either set or already complete.
	state := t.current.Load()
	committing := t.committing.Load()
	if committing == nil {
		return state
	}
	<-*committing
	return t.current.Load()
}

// commit publishes the new auth state, if w has changed it, and then calls commitKeys, during which
// load blocks. A reader that holds the old state therefore detects the change after its read, and a
// reader that gets the new state sees the corresponding keys.
func (t *authTable) commit(w *auth.Writer, commitKeys func() error) error {
	if !w.Changed() {
		return commitKeys()
	}
	committing := make(chan struct{})
	t.committing.Store(&committing)
	t.current.Store(w.State())
	err := commitKeys()
	t.committing.Store(nil)
	close(committing)
	return err
}

// readAuth loads the auth state from the database.
func readAuth(db pebbledb.Reader) (*auth.State, error) {
	state, err := auth.Load(func(visit func(key, value []byte) error) error {
		return eachAuthRecord(db, visit)
	})
	if errors.Is(err, auth.ErrMalformed) {
		return nil, fmt.Errorf("%w: users and roles: %w", ErrDamaged, err)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read users and roles: %w", err)
	}
	return state, nil
}

// eachAuthRecord calls visit for each record of the auth state, until it returns an error.
func eachAuthRecord(db pebbledb.Reader, visit func(key, value []byte) error) error {
	it, err := db.NewIter(pebbledb.Bounds{
		Lower: []byte(auth.RecordPrefix), Upper: []byte(auth.RecordEnd),
	})
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		value, readErr := it.ValueAndErr()
		if readErr != nil {
			return errors.Join(readErr, it.Close())
		}
		if err := visit(it.Key(), value); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	return it.Close()
}
