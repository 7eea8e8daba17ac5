package store

import (
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Downgrade is the replicated status of a cluster downgrade.
type Downgrade struct {
	Enabled bool `json:"enabled"`
	// Target is the version to which the cluster is downgraded. It is empty unless Enabled is set.
	Target string `json:"target,omitempty"`
}

// metaDowngrade is the key of the JSON-encoded Downgrade. The key is absent until it is first
// written.
const metaDowngrade = "mdowngrade"

// downgradeRow holds the downgrade status.
type downgradeRow struct{ cell[Downgrade] }

// change executes a request to enable or cancel a downgrade.
func (r *downgradeRow) change(req *membershippb.DowngradeInfoSetRequest) error {
	if len(req.Ver) > maxVersionBytes {
		return ErrInvalidRequest
	}
	d := Downgrade{Enabled: req.Enabled}
	if d.Enabled {
		d.Target = req.Ver
	}
	r.set(d)
	return nil
}

func (r *downgradeRow) write(b pebbledb.Batch) error {
	return writeJSON(b, metaDowngrade, "downgrade status", r.load())
}

func (r *downgradeRow) read(db pebbledb.Reader) error {
	r.value = new(Downgrade)
	return readJSON(db, metaDowngrade, "downgrade status", r.value)
}

// Downgrade returns the downgrade status of the cluster.
func (r *metadataReader) Downgrade() Downgrade {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().downgrade.load()
}
