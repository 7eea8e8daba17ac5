package request

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica"
)

func TestCleanupIsBounded(t *testing.T) {
	for failure, want := range map[error]time.Duration{
		nil: 0, ErrRequestTooLarge: 0, replica.ErrNoLeader: cleanupTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := repeatCleanup(t.Context(), func(context.Context) error { return failure })
			if took := time.Since(began); !errors.Is(err, failure) || took != want {
				t.Errorf("got %v after %v, want %v after %v", err, took, failure, want)
			}
		})
	}
}
