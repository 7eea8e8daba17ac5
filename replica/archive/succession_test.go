package archive

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// signed returns a Config with the given signs.
func signed(store Store, m *member, signs ...string) Config {
	return Config{
		Store: store, Source: m, Group: "g", Signs: func() []string { return signs },
	}
}

func newest(t *testing.T, store Store) (state int, others []Mark) {
	t.Helper()
	got, done, err := restore(t, store, Point{})
	if err != nil {
		t.Fatal(err)
	}
	return len(got.state), done.Others
}

// TestEmptyGroupDoesNotHideArchive covers a group that lost all its disks and was bootstrapped
// again under the same name. Regardless of what it writes, a restore must return the earlier data.
func TestEmptyGroupDoesNotHideArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, before := newMemory(), &member{first: 1}
		run := func(cfg Config, entries int) Status {
			r, end := recorded(t, cfg)
			defer end()
			for range entries {
				cfg.Source.(*member).propose("a")
				time.Sleep(time.Second)
			}
			time.Sleep(time.Minute)
			return r.Status()
		}
		run(signed(store, before, "disk1", "disk2"), 20)

		after := &member{first: 1, boot: 1}
		for _, entries := range []int{5, 50} {
			got := run(signed(store, after, "disk3"), entries)
			if !strings.Contains(got.Problem, "restore each with --from memory") ||
				got.Base.Index != 0 {
				t.Errorf("with %d entries: %+v", len(after.entries), got)
			}
			if n, _ := newest(t, store); n != 20 {
				t.Errorf("the newest state has %d entries", n)
			}
			after.first = group.Index(len(after.entries))
		}

		// A restored group may append to the archive, and the earlier history remains restorable.
		restored := &member{first: 1, boot: 2}
		cfg := signed(store, restored, "disk4")
		var end Mark
		cfg.Succeeds = func(newest Mark) bool {
			end = newest
			return true
		}
		if got := run(cfg, 3); got.Problem != "" {
			t.Errorf("restored: %+v", got)
		}
		n, others := newest(t, store)
		if n != 3 || !slices.Equal(others, []Mark{end}) || end.Label != 20 {
			t.Errorf("%d entries, others %+v, want %+v", n, others, end)
		}
		if got, _, err := restore(t, store, Point{Time: others[0].Time}); err != nil ||
			len(got.state) != 20 {
			t.Errorf("the earlier history has %d entries, %v", len(got.state), err)
		}

		// The restore was only a test. The first group resumes, with one member replaced.
		if got := run(signed(store, before, "disk2", "disk5"), 5); got.Problem != "" {
			t.Errorf("first group resumed: %+v", got)
		}
		if n, _ := newest(t, store); n != 25 {
			t.Errorf("first group resumed: %d entries", n)
		}
		mustVerify(t, store)
	})
}

// TestRefusedArchiveRetainsNoLog replaces all disks while the archive is unavailable, so that it
// appears to belong to another group. The status and the log must give the remedy, and no member
// may keep retaining its Raft log.
func TestRefusedArchiveRetainsNoLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, leads, follows := newMemory(), &member{first: 1}, &member{first: 1}
		propose := func(entries int) {
			for range entries {
				leads.propose("a")
				follows.propose("a")
				time.Sleep(time.Second)
			}
		}
		_, end := recorded(t, signed(store, leads, "disk1"))
		propose(10)
		end()
		store.setUnavailable(true)
		var log bytes.Buffer
		cfg := signed(store, leads, "disk2")
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		r, end := recorded(t, cfg)
		other := New(signed(store, follows, "disk2"))
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { other.Follow(ctx) })
		propose(50)
		if leads.keeps() != 1 || follows.keeps() != 1 {
			t.Errorf("unavailable: logs are retained from indexes %d and %d", leads.keeps(),
				follows.keeps())
		}
		store.setUnavailable(false)
		propose(50)
		time.Sleep(2 * refusalRetryDelay)
		const helps = "restart its members with a different --archive"
		if got := r.Status(); !strings.Contains(got.Problem, helps) {
			t.Errorf("%+v", got)
		}
		end()
		stop()
		running.Wait()
		if leads.keeps() != 110 || follows.keeps() != 110 {
			t.Errorf("refused: logs are retained from indexes %d and %d", leads.keeps(),
				follows.keeps())
		}
		if n := strings.Count(log.String(), helps); n != 1 {
			t.Errorf("the refusal was logged %d times: %s", n, log.String())
		}
	})
}

// TestEmptiedArchiveIsFollowed checks that a follower finds the new runs after run numbers start
// over.
func TestEmptiedArchiveIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		for range 3 {
			_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
			time.Sleep(time.Second)
			end()
		}
		r := New(Config{Store: store, Source: m, Group: "g"})
		r.pollProgress(t.Context())
		clear(store.objects)
		m.propose("b")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(time.Minute)
		end()
		r.pollProgress(t.Context())
		r.pollProgress(t.Context())
		if got := r.Status().Archived.Index; got != 2 {
			t.Errorf("archived index is %d", got)
		}
	})
}

// TestFollowerIgnoresOtherGroup checks that a follower does not report the progress of another
// group with the same name.
func TestFollowerIgnoresOtherGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		_, end := recorded(t, signed(store, m, "disk1"))
		defer end()
		for sign, want := range map[string]group.Index{"disk1": 1, "disk2": 0} {
			r := New(signed(store, m, sign))
			time.Sleep(time.Minute)
			r.pollProgress(t.Context())
			if got := r.Status(); got.Archived.Index != want || got.Base.Index != want {
				t.Errorf("%s: %+v, want entry %d", sign, got, want)
			}
		}
	})
}

// TestPausedGroupReclaimsItsArchive lets a restored group take the archive over, and keep running
// while the original returns.
func TestPausedGroupReclaimsItsArchive(t *testing.T) {
	testrun.RequireE2E(t)
	for name, c := range map[string]struct {
		fence    bool
		pause    time.Duration
		writes   int
		reclaims bool
	}{
		"test restore":          {false, time.Minute, 2, true},
		"fenced":                {true, time.Minute, 2, false},
		"no new writes":         {false, time.Minute, 0, false},
		"established successor": {false, maxTestDuration + time.Hour, 2, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			store, original, restored := newMemory(), &member{first: 1}, &member{first: 1, boot: 1}
			const restoredEntries = 10
			for range restoredEntries {
				restored.propose("b")
			}
			original.propose("a")
			_, end := recorded(t, signed(store, original, "disk1"))
			time.Sleep(time.Minute)
			end()
			if c.fence {
				if err := Fence(t.Context(), store, restoredEntries); err != nil {
					t.Fatal(err)
				}
			}
			cfg := signed(store, restored, "disk2")
			cfg.Succeeds, cfg.Interval = func(Mark) bool { return true }, 5*time.Second
			successor, end := recorded(t, cfg)
			defer end()
			time.Sleep(c.pause)
			for range c.writes {
				original.propose("a")
			}
			r, end := recorded(t, signed(store, original, "disk1"))
			defer end()
			for range 10 { // neither group may displace the other again
				time.Sleep(time.Minute)
				restored.propose("b")
			}
			time.Sleep(time.Minute)
			want, winner, loser := len(restored.entries), successor, r
			if c.reclaims {
				want, winner, loser = len(original.entries), r, successor
			}
			got, others := newest(t, store)
			if got != want || len(others) > 2 || winner.Status().Problem != "" ||
				loser.Status().Problem == "" {
				t.Errorf("%s: %d entries, want %d; earlier histories %v; %+v; %+v", name, got, want,
					others, winner.Status(), loser.Status())
			}
		})
	}
}

func TestLabelJumpStartsANewHistory(t *testing.T) {
	for writes, histories := range map[int]int{2: 1, 20: 2} {
		synctest.Test(t, func(t *testing.T) {
			store, m := newMemory(), &member{first: 1}
			cfg := signed(store, m, "disk1")
			cfg.LabelJump = 20
			for _, n := range []int{1, writes} {
				for range n {
					m.propose("a")
				}
				_, end := recorded(t, cfg)
				time.Sleep(time.Minute)
				end()
			}
			c, err := Load(t.Context(), store)
			if err != nil || len(c.Histories) != histories {
				t.Errorf("after %d writes: %+v, %v", writes, c, err)
			}
		})
	}
}
