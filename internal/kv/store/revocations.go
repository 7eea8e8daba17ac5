package store

import (
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// metaRevocations holds the certificate revocation lists as JSON. It is absent until a
// command.Revocations sets them.
const metaRevocations = "mrevocations"

// revocationsRow holds the certificate revocation lists in DER. A command replaces all of them.
type revocationsRow struct{ cell[[][]byte] }

func (r *revocationsRow) write(b pebbledb.Batch) error {
	return writeJSON(b, metaRevocations, "revocation lists", r.load())
}

func (r *revocationsRow) read(db pebbledb.Reader) error {
	r.value = new([][]byte)
	return readJSON(db, metaRevocations, "revocation lists", r.value)
}

// Revocations returns the certificate revocation lists in DER, which the caller must not modify.
func (r *metadataReader) Revocations() [][]byte {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().revocations.load()
}

// Revocations returns the certificate revocation lists in DER, which the caller must not modify.
func (e *Export) Revocations() [][]byte { return e.tables.revocations.load() }
