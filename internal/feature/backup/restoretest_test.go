package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRestoreTestWaitsForTheEndOfAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Minute)
		isShort := func() bool { return !time.Now().After(end) && time.Now().Second()%2 == 0 }
		if !awaitMemory(t.Context(), isShort) || time.Since(end) != retryAfterShortage {
			t.Errorf("the wait ended %v after the shortage", time.Since(end))
		}
	})
}
