package command

import (
	"encoding/json"
	"fmt"
)

const (
	// MaxRevocationsBytes limits the total size of Revocations.Lists.
	MaxRevocationsBytes = 1 << 20
)

// Revocations replaces the copy of the certificate revocation lists that backups carry. The store
// does not interpret them.
type Revocations struct {
	// Lists has each list in DER.
	Lists [][]byte `json:"lists"`
}

// IsTooLarge reports whether the lists exceed MaxRevocationsBytes.
func (r *Revocations) IsTooLarge() bool {
	size := 0
	for _, list := range r.Lists {
		size += len(list)
	}
	return size > MaxRevocationsBytes
}

func (r *Revocations) encode() []byte {
	encoded, _ := json.Marshal(r) // never fails for bytes
	return encoded
}

// decodeRevocations returns nil if b is malformed.
func decodeRevocations(b []byte) *Revocations {
	r := new(Revocations)
	if json.Unmarshal(b, r) != nil || r.IsTooLarge() {
		return nil
	}
	return r
}

func (r *Revocations) describe() string {
	return fmt.Sprintf("store %d certificate revocation lists", len(r.Lists))
}
