package store

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/etcd/api/v3/membershippb"
)

// Downgrade is the replicated status of a cluster downgrade.
type Downgrade struct {
	Enabled bool   `json:"enabled"`
	Target  string `json:"target,omitempty"`
}

// metaDowngrade is the key of the JSON-encoded Downgrade. The key is absent until it is first
// written.
const metaDowngrade = "mdowngrade"

// maxVersionBytes is the maximum length of a version string.
const maxVersionBytes = 64

// downgradeRow holds the downgrade status.
type downgradeRow struct{ cell[Downgrade] }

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

func (r *downgradeRow) write(b *pebble.Batch) error {
	if !r.changed {
		return nil
	}
	text, err := json.Marshal(r.load())
	if err != nil {
		return fmt.Errorf("failed to encode the downgrade status: %w", err)
	}
	return b.Set([]byte(metaDowngrade), text, nil)
}

func readDowngrade(db *pebble.DB) (*downgradeRow, error) {
	text, closer, err := db.Get([]byte(metaDowngrade))
	r, d := new(downgradeRow), new(Downgrade)
	r.value.Store(d)
	if errors.Is(err, pebble.ErrNotFound) {
		return r, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the downgrade status: %w", err)
	}
	defer closer.Close()
	if err := json.Unmarshal(text, d); err != nil {
		return nil, fmt.Errorf("%w: downgrade status: %w", ErrDamaged, err)
	}
	return r, nil
}

// Downgrade returns the downgrade status of the cluster.
func (r *metadataReader) Downgrade() Downgrade {
	g := r.db.generation()
	defer r.db.release(g)
	return g.downgrade.load()
}
