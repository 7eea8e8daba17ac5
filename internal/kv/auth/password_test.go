package auth

import (
	"context"
	"strings"
	"testing"
)

func TestIsCurrent(t *testing.T) {
	admit := func(context.Context, []byte) (func(), error) { return func() {}, nil }
	longest := strings.Repeat("p", maxPasswordBytes)
	hash, err := NewPasswords(4, admit).Hash(t.Context(), longest)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		cost     int
		password string
		want     bool
	}{{4, longest, true}, {4, "other", false}, {4, longest + "p", false}, {5, longest, false}} {
		if NewPasswords(c.cost, admit).IsCurrent(t.Context(), hash, c.password) != c.want {
			t.Errorf("cost %d, password %q: want %t", c.cost, c.password, c.want)
		}
	}
}
