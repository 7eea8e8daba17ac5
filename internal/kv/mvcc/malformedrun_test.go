package mvcc

import (
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The disk index is derived data, so a key in it that belongs to no run must not fail Open.
func TestOpenDeletesAMalformedRunKey(t *testing.T) {
	const keys = 500
	malformed := []byte{keyrun.Prefix, keyrun.FirstSlot, 'x'}
	for name, opts := range map[string]Options{
		"without a disk index": {},
		"with a disk index":    {IndexBytes: 16 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			s := openState(t, openDB(t), opts)
			putKeys(t, s, 0, keys)
			spillAll(t, s)
			must(t, s.db.Set(malformed, nil))

			opts.Verify = true
			s = openState(t, s.db, opts)
			if s.Keys() != keys {
				t.Errorf("got %d keys, want %d", s.Keys(), keys)
			}
			if _, _, err := s.db.Get(malformed); !errors.Is(err, pebbledb.ErrNotFound) {
				t.Errorf("reading the malformed key returned %v, want ErrNotFound", err)
			}
		})
	}
}
