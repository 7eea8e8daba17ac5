package store

import (
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// metaWitness holds MemberTable.Witness as JSON. It exists only from level.Witness.
	metaWitness = "mwitness"
)

// WitnessSetting names the location of the cluster's witness. See witnessctl.Setting, which has the
// same fields.
type WitnessSetting struct {
	ID         group.MemberID `json:"id,omitempty"`
	Location   string         `json:"location,omitempty"`
	PreviousID group.MemberID `json:"previousID,omitempty"`
	Previous   string         `json:"previous,omitempty"`
}

// checkWitness rejects a setting that the feature level or the size limits do not allow.
func (s *Store) checkWitness(w *WitnessSetting) error {
	switch {
	case w == nil:
		return nil
	case s.FeatureLevel() < level.Witness:
		// An older member would ignore the setting, and store another member table.
		return ErrFeatureLevel
	case len(w.Location) > maxURLBytes || len(w.Previous) > maxURLBytes:
		return ErrInvalidRequest
	}
	return nil
}

func writeWitness(b pebbledb.Batch, w *WitnessSetting) error {
	if w == nil {
		return nil
	}
	return writeJSON(b, metaWitness, "witness setting", w)
}

// readWitness returns nil if the cluster has never had a witness.
func readWitness(db pebbledb.Reader) (*WitnessSetting, error) {
	var w *WitnessSetting
	err := readJSON(db, metaWitness, "witness setting", &w)
	return w, err
}
