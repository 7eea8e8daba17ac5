package space

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
)

// fakeHistory gains one revision per minute and records each compaction with its time.
type fakeHistory struct {
	began    time.Time
	mu       sync.Mutex // guards the fields below
	follower bool
	fail     error
	did      []string
}

func (h *fakeHistory) Newest() int64 { return int64(time.Since(h.began)/time.Minute) + 1 }

func (h *fakeHistory) IsLeader() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.follower
}

func (h *fakeHistory) Compact(_ context.Context, revision int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did = append(h.did, fmt.Sprintf("%v: %d", time.Since(h.began), revision))
	return h.fail
}

// compactions runs c for d, calls change, and runs it for d again.
func compactions(
	t *testing.T, c *Compactor, d time.Duration, change func(h *fakeHistory),
) (did []string) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHistory{began: time.Now()}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			c.Run(ctx, h, slog.New(slog.DiscardHandler))
			close(ended)
		}()
		time.Sleep(d + time.Nanosecond)
		synctest.Wait()
		h.mu.Lock()
		change(h)
		h.mu.Unlock()
		time.Sleep(d)
		synctest.Wait()
		cancel()
		<-ended
		did = h.did
	})
	return did
}

func TestAutoCompaction(t *testing.T) {
	nothing := func(*fakeHistory) {}
	for _, c := range []struct {
		name   string
		c      Compactor
		half   time.Duration
		change func(*fakeHistory)
		want   string
	}{
		// As in etcd, the compacted revision is one period plus one step old. The first compaction
		// is after one period, and later ones follow every period or every hour, whichever is
		// shorter.
		{
			"30 minutes", Compactor{Period: 30 * time.Minute}, time.Hour, nothing,
			"[30m0s: 1 1h0m0s: 28 1h30m0s: 58 2h0m0s: 88]",
		},
		{
			"2 hours", Compactor{Period: 2 * time.Hour}, 2 * time.Hour, nothing,
			"[2h0m0s: 1 3h0m0s: 55 4h0m0s: 115]",
		},
		{
			"all but 3 revisions", Compactor{Revisions: 3}, 10 * time.Minute, nothing,
			"[5m0s: 3 10m0s: 8 15m0s: 13 20m0s: 18]",
		},
		{"more than there are", Compactor{Revisions: 100}, 10 * time.Minute, nothing, "[]"},
		// A member that has become a follower stops compacting.
		{
			"a follower", Compactor{Period: 30 * time.Minute}, time.Hour,
			func(h *fakeHistory) { h.follower = true }, "[30m0s: 1 1h0m0s: 28]",
		},
		// A failed compaction is retried one step later. ErrCompacted counts as success.
		{
			"failing", Compactor{Period: 30 * time.Minute}, 30 * time.Minute,
			func(h *fakeHistory) { h.fail = errors.New("no") }, "[30m0s: 1 1h0m0s: 28]",
		},
		{
			"compacted", Compactor{Revisions: 3}, 5 * time.Minute,
			func(h *fakeHistory) { h.fail = store.ErrCompacted }, "[5m0s: 3 10m0s: 8]",
		},
		{"fast", Compactor{Period: 1}, 0, nothing, "[]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := fmt.Sprint(compactions(t, &c.c, c.half, c.change)); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestAutoCompactionRetries(t *testing.T) {
	c := &Compactor{Period: 10 * time.Minute}
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHistory{began: time.Now(), fail: errors.New("no")}
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute+1)
		defer cancel()
		c.Run(ctx, h, slog.New(slog.DiscardHandler))
		if got := fmt.Sprint(h.did); got != "[10m0s: 1 11m0s: 1 12m0s: 2]" {
			t.Errorf("got %s", got)
		}
		if len(c.samples) > 11 {
			t.Errorf("%d samples are kept", len(c.samples))
		}
	})
}
