package archive

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRestoreTestThatLacksResources(t *testing.T) {
	for _, c := range []struct {
		name     string
		fails    func(attempt int32, s Status) bool
		bases    int
		recovers bool
	}{
		{"once", func(attempt int32, _ Status) bool { return attempt == 1 }, 1, true},
		{"for the log", func(_ int32, s Status) bool { return s.Base.Index == 1 }, 2, true},
		{"always", func(int32, Status) bool { return true }, 3, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			store, m := newMemory(), &member{first: 1}
			m.propose("a")
			r := New(Config{Store: store, Source: m, Group: "g"})
			var attempts atomic.Int32
			go r.Follow(t.Context())
			go r.RecordAndTest(t.Context(), RestoreTests{
				Run: func(ctx context.Context) (Mark, error) {
					m.propose("a")
					at, err := r.readLatest(ctx)
					if c.fails(attempts.Add(1), r.Status()) {
						err = errors.New("out of memory")
					}
					return at, err
				},
				Retry: func(context.Context, error) bool { return true },
			})
			advance(time.Minute)
			if problem := r.Status().Problem; (problem == "") != c.recovers {
				t.Errorf("%s: the problem is %q", c.name, problem)
			}
			advance(4 * retryAfterFailure)
			catalog, err := Load(t.Context(), store)
			if err != nil {
				t.Fatal(err)
			}
			if got := len(catalog.Histories[0].Bases); got != c.bases {
				t.Errorf("%s: %d base snapshots, want %d", c.name, got, c.bases)
			}
		})
	}
}
