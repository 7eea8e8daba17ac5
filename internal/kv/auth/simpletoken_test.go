package auth

import (
	"bytes"
	"crypto/rand"
	"strings"
	"testing"
)

// TestTokenPrefixIsUnbiased replaces the random source, so it must not run in parallel. The bytes
// from 208 on would make the first letters more likely than the others.
func TestTokenPrefixIsUnbiased(t *testing.T) {
	source := rand.Reader
	defer func() { rand.Reader = source }()
	rand.Reader = bytes.NewReader(bytes.Repeat([]byte{1, 208, 207, 255}, 4*tokenPrefixLetters))
	if got, want := NewTokenPrefix(), strings.Repeat("bZ", tokenPrefixLetters/2); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
