package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The metadata is all replicated state other than the keys. Its Pebble keys start with "m", and
// each table declares its own. docs/internals/formats/store.md lists them.
const (
	metadataPrefix = "m"
	// metaPosition is the key of the encoded group.Position, which every batch of Apply writes.
	metaPosition = "mposition"
	// idBytes is the size of a big-endian ID in a Pebble key.
	idBytes = 8
)

// metadataReader reads the replicated state other than keys, such as members, leases and alarms.
// That state is in memory, so reads never fail. It is safe for concurrent use.
type metadataReader struct{ db *database }

// readRecord returns a copy of an optional metadata record. name describes the record in errors.
func readRecord(db pebbledb.Reader, key, name string) (value []byte, found bool, err error) {
	value, closer, err := db.Get([]byte(key))
	if errors.Is(err, pebbledb.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("failed to read the %s: %w", name, err)
	}
	defer closer.Close()
	return bytes.Clone(value), true, nil
}

// writeJSON adds a metadata record to the batch. name describes the record in errors.
func writeJSON(b pebbledb.Batch, key, name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("failed to encode the %s: %w", name, err)
	}
	return b.Set([]byte(key), text)
}

// readJSON decodes an optional metadata record. If the key is absent, value is unchanged.
func readJSON(db pebbledb.Reader, key, name string, value any) error {
	text, found, err := readRecord(db, key, name)
	if err != nil || !found {
		return err
	}
	if err := json.Unmarshal(text, value); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, name, err)
	}
	return nil
}

// withPrefix returns the range of the Pebble keys that start with a prefix of ASCII characters.
func withPrefix(prefix string) pebbledb.Bounds {
	upper := []byte(prefix)
	upper[len(upper)-1]++
	return pebbledb.Bounds{Lower: []byte(prefix), Upper: upper}
}

// keyAfter returns the smallest key above key, in new memory.
func keyAfter(key []byte) []byte { return append(slices.Clip(key), 0) }
