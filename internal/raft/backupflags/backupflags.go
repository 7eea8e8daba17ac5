package backupflags

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/replica/archive"
)

// CheckLocation rejects an empty location, and a relative path that does not start with a dot. Such
// a path often names a bucket, but would put the backup or the witness on the member's own disk.
func CheckLocation(text string) error {
	switch {
	case text == "":
		return errors.New("the location is empty: specify one, or omit the flag")
	case strings.Contains(text, "://"), filepath.IsAbs(text), strings.HasPrefix(text, "."),
		strings.HasPrefix(text, "/"): // on Windows, an absolute path also has a volume
		return nil
	}
	return fmt.Errorf("%q could be a bucket or a directory: write s3://%[1]s, ./%[1]s or an "+
		"absolute path", text)
}

// Disabled returns a store with the location of store, whose operations all fail with err. A member
// whose key is missing uses it to keep serving, and to report that it writes no backup.
func Disabled(store archive.Store, err error) archive.Store {
	return disabledStore{location: store.String(), err: err}
}

// Problem returns the error that was passed to Disabled, or nil for any other store.
func Problem(store archive.Store) error {
	disabled, _ := store.(disabledStore)
	return disabled.err
}

type disabledStore struct {
	location string
	err      error
}

// Create and all other operations of archive.Store fail.

func (s disabledStore) Create(context.Context, string, []byte) error { return s.err }
func (s disabledStore) Put(context.Context, string, []byte) error    { return s.err }
func (s disabledStore) Read(context.Context, string) ([]byte, error) { return nil, s.err }
func (s disabledStore) Remove(context.Context, string) error         { return s.err }
func (s disabledStore) List(context.Context, string, string, func(archive.Object) error) error {
	return s.err
}

func (s disabledStore) String() string { return s.location }
