package leases

import (
	"context"
	"errors"
	"testing"
)

func TestHoldKeepsATermFromBeginning(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s := Service{Hold: make(chan struct{})}
	if err := s.beginTerm(ctx, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("a term that ends during the hold: %v", err)
	}
}
