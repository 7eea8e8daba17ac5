package store

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/replica/group"
)

// metaWitness holds MemberTable.Witness as JSON. It exists only at feature level 1 and above.
const metaWitness = "mwitness"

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
	case s.FeatureLevel() < 1:
		return ErrFeatureLevel
	case len(w.Location) > maxURLBytes || len(w.Previous) > maxURLBytes:
		return ErrInvalidRequest
	}
	return nil
}

func writeWitness(b *pebble.Batch, w *WitnessSetting) error {
	if w == nil {
		return nil
	}
	text, err := json.Marshal(w)
	if err != nil {
		return fmt.Errorf("failed to encode the witness setting: %w", err)
	}
	return b.Set([]byte(metaWitness), text, nil)
}

func readWitness(db pebble.Reader) (*WitnessSetting, error) {
	text, closer, err := db.Get([]byte(metaWitness))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the witness setting: %w", err)
	}
	defer closer.Close()
	w := new(WitnessSetting)
	if err := json.Unmarshal(text, w); err != nil {
		return nil, fmt.Errorf("%w: witness setting: %w", ErrDamaged, err)
	}
	return w, nil
}
