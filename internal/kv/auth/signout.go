package auth

import (
	"crypto/sha256"
	"slices"

	"github.com/kvorum/kvorum/internal/util/level"
)

const (
	// These limits are part of the stored format: all members must evict the same digests.
	maxSignOuts, digestBytes = 4096, 16
)

// signOuts is an immutable set of the most recently signed-out tokens. It lets a member that
// catches up from a snapshot end the streams that were opened with them.
type signOuts struct {
	record  []byte // the digests, oldest first
	digests map[[digestBytes]byte]bool
}

func newSignOuts(record []byte) signOuts {
	digests := make(map[[digestBytes]byte]bool, len(record)/digestBytes)
	for d := range slices.Chunk(record, digestBytes) {
		digests[[digestBytes]byte(d)] = true
	}
	return signOuts{record, digests}
}

// SignedOut reports whether token is among the stored sign-outs.
func (s *State) SignedOut(token string) bool {
	sum := sha256.Sum256([]byte(token))
	return s.signOuts.digests[[digestBytes]byte(sum[:])]
}

// signOut stores a sign-out, whether or not the token is valid: that differs between members.
func (w *Writer) signOut(token string) {
	if w.FeatureLevel < level.SignOuts || w.state.SignedOut(token) {
		return
	}
	w.unshare() // a new auth revision would invalidate all JWTs
	sum := sha256.Sum256([]byte(token))
	all := slices.Concat(w.state.signOuts.record, sum[:digestBytes])
	w.state.signOuts = newSignOuts(all[max(0, len(all)-maxSignOuts*digestBytes):])
	w.signOutsChanged = true
}
