package auth

import (
	"testing"

	"github.com/kvorum/kvorum/internal/util/level"
)

func TestOldestSignOutIsEvicted(t *testing.T) {
	w := enabled(t).Begin()
	w.FeatureLevel = level.SignOuts
	w.signOut("a.1")
	full := w.State()
	filler := make([]byte, (maxSignOuts-1)*digestBytes)
	full.signOuts = newSignOuts(append(full.signOuts.record, filler...))

	w = full.Begin()
	w.FeatureLevel = level.SignOuts
	if w.signOut("a.1"); w.Changed() {
		t.Error("a repeated sign-out was stored")
	}
	w.signOut("b.2")
	s := w.State()
	if s.SignedOut("a.1") || !s.SignedOut("b.2") ||
		len(s.signOuts.record) != maxSignOuts*digestBytes {
		t.Error("the new sign-out did not replace exactly the oldest one")
	}
	if !full.SignedOut("a.1") || full.SignedOut("b.2") {
		t.Error("the previous state was modified")
	}
}
