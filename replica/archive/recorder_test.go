package archive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// recorded starts a recorder and returns it with a function that stops it.
func recorded(t *testing.T, cfg Config) (r *Recorder, end func()) {
	t.Helper()
	r = New(cfg)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Follow(ctx) })
	running.Go(func() { r.Record(ctx) })
	synctest.Wait() // otherwise the recorder's start races with the caller's next proposal
	return r, func() {
		stop()
		running.Wait()
	}
}

func mustVerify(t *testing.T, s Store) {
	t.Helper()
	if problems, err := Verify(t.Context(), s, nil); err != nil || len(problems) > 0 {
		t.Fatalf("verify: %v, %v", problems, err)
	}
}

func restore(t *testing.T, s Store, p Point) (*restoredState, *Restored, error) {
	t.Helper()
	m := new(restoredState)
	done, err := Restore(t.Context(), s, p, foreseeing{m, make(map[uint64]bool)}, nil)
	return m, done, err
}

// seen is a member's applied index at a point in time.
type seen struct {
	at    time.Time
	index group.Index
}

// TestEveryPointIsRestorable repeatedly kills the recorder and makes the store unavailable, and
// then restores by index, label and time.
func TestEveryPointIsRestorable(t *testing.T) {
	testrun.RequireE2E(t)
	for seed := range testrun.Size[uint64](1, 3) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 21))
			store, m := newMemory(), &member{first: 1}
			cfg := Config{
				Store: store, Source: m, Group: "g", BaseLogBytes: 2000, BaseInterval: time.Hour,
			}
			m.propose("")
			r, end := recorded(t, cfg)
			var history []seen
			for range 900 {
				time.Sleep(time.Duration(rng.IntN(900)) * time.Millisecond)
				for range rng.IntN(4) {
					data := strings.Repeat("x", rng.IntN(20))
					m.propose(data)
				}
				history = append(history, seen{time.Now(), group.Index(len(m.entries))})
				switch rng.IntN(60) {
				case 0:
					if r.Status().Problem == "" { // a restart would lose the marks of the backlog
						end()
						r, end = recorded(t, cfg)
					}
				case 1:
					store.setUnavailable(true)
				case 2, 3, 4:
					store.setUnavailable(false)
				}
			}
			store.setUnavailable(false)
			time.Sleep(maxRetryDelay + 5*time.Second)
			if got := r.Status(); int(got.Archived.Index) != len(m.entries) || got.Lag != 0 ||
				got.Problem != "" {
				t.Fatalf("%d entries, and the archive is at %+v", len(m.entries), got)
			}
			end()
			mustVerify(t, store)
			checkMoments(t, rng, store, m, history)
		})
	}
}

func checkMoments(t *testing.T, rng *rand.Rand, store Store, m *member, history []seen) {
	t.Helper()
	c, err := Load(t.Context(), store)
	if err != nil || len(c.Histories) != 1 {
		t.Fatalf("%d histories, %v", len(c.Histories), err)
	}
	from, _ := c.Histories[0].From()
	if oldest, err := Oldest(t.Context(), store); err != nil || oldest != from {
		t.Fatalf("the oldest state is %+v (%v), want %+v", oldest, err, from)
	}
	all := m.state(group.Index(len(m.entries)))
	if got, _, err := restore(t, store, Point{}); err != nil || !slices.Equal(got.state, all) {
		t.Fatalf("the newest: %d of %d, %v", len(got.state), len(all), err)
	}
	for range 60 {
		i := from.Index + group.Index(rng.IntN(len(m.entries)-int(from.Index)+1))
		if got, _, err := restore(t, store, Point{Index: i}); err != nil ||
			!slices.Equal(got.state, m.state(i)) {
			t.Fatalf("entry %d: %d, %v", i, len(got.state), err)
		}
		if n := len(m.state(i)); n > 0 {
			if got, _, err := restore(t, store, Point{Label: uint64(n)}); err != nil ||
				!slices.Equal(got.state, all[:n]) {
				t.Fatalf("label %d: %d, %v", n, len(got.state), err)
			}
		}
		// Times have a resolution of sampleInterval, except just before a recorder is killed.
		h := 1 + rng.IntN(len(history)-1)
		if history[h].at.Before(from.Time) {
			continue
		}
		got, done, err := restore(t, store, Point{Time: history[h].at})
		least := slices.IndexFunc(history, func(s seen) bool {
			return s.at.After(history[h].at.Add(-2 * DefaultInterval))
		})
		if err != nil || got.index > history[h].index ||
			least > 0 && got.index < history[least-1].index {
			t.Fatalf("%v is entry %d (%d, %+v), want about %d, %v", history[h].at, got.index, least,
				done, history[h].index, err)
		}
	}
}

// TestGap checks that a new history starts if unarchived entries are compacted, and that states in
// the gap are reported as unavailable.
func TestGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		cfg := Config{Store: store, Source: m, Group: "g"}
		add := func(n int) {
			for range n {
				m.propose("a")
			}
		}
		add(10)
		_, end := recorded(t, cfg)
		time.Sleep(5 * time.Second)
		add(10)
		time.Sleep(2 * endInterval)
		if m.keeps() != 20 { // the proof entry is retained
			t.Errorf("log is retained from index %d", m.keeps())
		}
		store.setUnavailable(true)
		add(10)
		time.Sleep(5 * time.Second)
		if m.keeps() != 20 {
			t.Errorf("log is retained from index %d while the store is unavailable", m.keeps())
		}
		m.mu.Lock()
		m.first = 26 // the retention limit was reached
		m.mu.Unlock()
		time.Sleep(5 * time.Second)
		store.setUnavailable(false)
		time.Sleep(time.Minute)
		add(3)
		time.Sleep(5 * time.Second)
		end()
		mustVerify(t, store)
		c, err := Load(t.Context(), store)
		if err != nil || len(c.Histories) != 2 {
			t.Fatalf("%d histories, %v", len(c.Histories), err)
		}
		for p, want := range map[Point]int{
			{Index: 15}: 15, {Index: 20}: 20, {Index: 30}: 30, {Label: 31}: 31, {}: 33,
		} {
			if got, _, err := restore(t, store, p); err != nil || len(got.state) != want {
				t.Errorf("%+v: %d, %v", p, len(got.state), err)
			}
		}
		if _, _, err := restore(t, store, Point{Index: 25}); !errors.Is(err, ErrNoSuchState) {
			t.Errorf("in the gap: %v", err)
		}
	})
}

// TestOneWriter checks that another group waits until the archive is abandoned, that a superseded
// recorder ends its run, and that a store without conditional writes is rejected.
func TestOneWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(5 * time.Second)

		// A restored group has the same name, but its indexes start over.
		other := &member{first: 1, boot: 1}
		other.propose("a")
		other.propose("b")
		r, endOther := recorded(t, Config{Store: store, Source: other, Group: "g"})
		time.Sleep(2 * time.Minute)
		if got := r.Status(); !strings.Contains(got.Problem, "another cluster") {
			t.Errorf("while another group is writing: %+v", got)
		}
		if c, err := Load(t.Context(), store); err != nil || len(c.Histories) != 1 {
			t.Errorf("%+v, %v", c, err)
		}
		end()
		time.Sleep(2 * time.Minute)
		if got := r.Status(); got.Archived.Index != 2 || got.Problem != "" {
			t.Errorf("after the other group: %+v", got)
		}
		if got, _, err := restore(t, store, Point{}); err != nil || len(got.state) != 2 {
			t.Errorf("restored %+v, %v", got, err)
		}

		// Two members both believe that they are the leader.
		second, endSecond := recorded(t, Config{Store: store, Source: other, Group: "g"})
		for i := range 50 {
			other.propose(fmt.Sprint(i))
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		endOther()
		time.Sleep(time.Minute)
		if got := second.Status(); got.Archived.Index != 52 {
			t.Errorf("the second: %+v", got)
		}
		endSecond()
		mustVerify(t, store)
		if got, _, err := restore(t, store, Point{}); err != nil || len(got.state) != 52 {
			t.Errorf("restored %d, %v", len(got.state), err)
		}

		careless := newMemory()
		careless.unconditional = true
		r, end = recorded(t, Config{Store: careless, Source: m, Group: "g"})
		time.Sleep(5 * time.Second)
		if got := r.Status(); !strings.Contains(got.Problem, "conditional writes") {
			t.Errorf("a store that ignores conditions: %+v", got)
		}
		end()
	})
}

// TestWriterContinuesItsOwnHistory checks that a leader retains the entry by which it recognizes
// the archive after a restart or a reelection, although it has archived later ones.
func TestWriterContinuesItsOwnHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		cfg := Config{Store: store, Source: m, Group: "g"}
		m.propose("a")
		_, end := recorded(t, cfg)
		for range 15 { // the end object is rewritten in the middle
			m.propose("a")
			time.Sleep(endInterval/10 + time.Millisecond)
		}
		end()
		m.first = m.keeps()
		m.propose("a")
		_, end = recorded(t, cfg)
		time.Sleep(time.Minute)
		end()
		c, err := Load(t.Context(), store)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Histories) != 1 || int(c.Last().Until.Index) != len(m.entries) || m.first < 5 {
			t.Errorf("%d histories until index %d, with the log retained from index %d",
				len(c.Histories), c.Last().Until.Index, m.first)
		}
	})
}

// TestFollowersRetainTheirLog checks that a follower retains its log until it is archived, and
// continues the history when it becomes the leader.
func TestFollowersRetainTheirLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, writes, follows := newMemory(), &member{first: 1}, &member{first: 1}
		add := func(n int) {
			for i := range n {
				writes.propose(fmt.Sprint(i))
				follows.propose(fmt.Sprint(i))
			}
		}
		add(5)
		_, end := recorded(t, Config{Store: store, Source: writes, Group: "g"})
		r := New(Config{Store: store, Source: follows, Group: "g"})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { r.Follow(ctx) })
		time.Sleep(time.Second)
		if got := follows.keeps(); got != 1 {
			t.Errorf("log is retained from index %d before the archive was read", got)
		}
		for range 3 { // restart the writer
			add(5)
			time.Sleep(3 * endInterval)
			last := group.Index(len(follows.entries))
			if got := r.Status(); got.Archived.Index != last || got.Recording ||
				follows.keeps() != last {
				t.Errorf("%d entries, status %+v, log retained from index %d", last, got,
					follows.keeps())
			}
			end()
			_, end = recorded(t, Config{Store: store, Source: writes, Group: "g"})
			time.Sleep(time.Second)
		}
		end()
		add(5)
		running.Go(func() { r.Record(ctx) }) // the follower becomes the leader
		time.Sleep(5 * time.Second)
		stop()
		running.Wait()
		mustVerify(t, store)
		if c, err := Load(t.Context(), store); err != nil || len(c.Histories) != 1 {
			t.Errorf("%+v, %v", c, err)
		}
		if got, _, err := restore(t, store, Point{}); err != nil || len(got.state) != 25 {
			t.Errorf("restored %d, %v", len(got.state), err)
		}
	})
}

// TestLogsEndBetweenMarks checks that a large burst is split across log objects, and that the
// catalog never claims more than can be restored.
func TestLogsEndBetweenMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(5*time.Second + DefaultInterval/2) // between two steps of the recorder
		for range 12 {
			m.propose(strings.Repeat("x", logBytes/4))
		}
		time.Sleep(5 * time.Second)
		end()
		mustVerify(t, store)
		var logs []string
		for name := range store.objects {
			if strings.Contains(name, logPrefix) {
				logs = append(logs, name)
			}
		}
		if len(logs) != 3 {
			t.Errorf("%q", logs)
		}
		for _, n := range []uint64{1, 5, 7, 13} {
			got, _, err := restore(t, store, Point{Label: n})
			if err != nil || len(got.state) != int(n) {
				t.Errorf("label %d: %d, %v", n, len(got.state), err)
			}
		}
		delete(store.objects, slices.Max(logs)) // truncate the archive
		c, err := Load(t.Context(), store)
		if err != nil {
			t.Fatal(err)
		}
		h := c.Histories[0]
		got, _, err := restore(t, store, Point{Index: h.Until.Index})
		if err != nil || uint64(len(got.state)) < h.Until.Label {
			t.Errorf("catalog reports %+v, but %d entries were restored, %v", h.Until,
				len(got.state), err)
		}
	})
}

// TestClockFarAhead checks that a clock jump does not expire recent states, and that retention
// still works afterward.
func TestClockFarAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		cfg := Config{
			Store: store, Source: m, Group: "g", BaseInterval: time.Minute,
			Retention: &Retention{All: 7 * time.Minute},
		}
		record := func(minutes int) {
			_, end := recorded(t, cfg)
			for range minutes {
				m.propose("a")
				time.Sleep(time.Minute + time.Second)
			}
			end()
		}
		record(4)
		time.Sleep(100 * time.Hour)
		record(2)
		for i := range m.entries {
			p := Point{Index: group.Index(i + 1)}
			if got, _, err := restore(t, store, p); err != nil || len(got.state) != i+1 {
				t.Errorf("entry %d: %+v, %v", i+1, got, err)
			}
		}
		record(12)
		mustVerify(t, store)
		if _, _, err := restore(t, store, Point{Index: 2}); !errors.Is(err, ErrNoSuchState) {
			t.Errorf("restore of an expired state: %v", err)
		}
	})
}

// TestTakeoverDelay checks that a restored group waits for takeoverDelay even if the previous group
// shut down gracefully, because that group may only be restarting.
func TestTakeoverDelay(t *testing.T) {
	for _, inOrder := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			store, m := newMemory(), &member{first: 1}
			m.propose("a")
			r, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
			time.Sleep(time.Minute)
			if inOrder {
				r.Flush(t.Context())
			}
			end()
			began, restored := time.Now(), &member{first: 1, boot: 1}
			restored.propose("a")
			r, end = recorded(t, Config{Store: store, Source: restored, Group: "g"})
			if err := r.Wait(t.Context(), 1); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took < takeoverDelay {
				t.Errorf("graceful shutdown %v: takeover after only %v", inOrder, took)
			}
			end()
		})
	}
}

// TestLongLogWithoutMarks checks that a backlog without marks is restored to any point with bounded
// memory.
func TestLongLogWithoutMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		cfg := Config{Store: store, Source: m, Group: "g"}
		m.propose("a")
		_, end := recorded(t, cfg)
		time.Sleep(5 * time.Second)
		end()
		between := time.Now()
		time.Sleep(time.Second)
		large := strings.Repeat("x", logBytes/4)
		for range 29 {
			m.propose(large)
		}
		r, end := recorded(t, cfg)
		if err := r.Wait(t.Context(), 30); err != nil {
			t.Fatal(err)
		}
		after := time.Now()
		time.Sleep(DefaultInterval / 2) // so that the next entry gets a later time
		m.propose("b")
		time.Sleep(5 * time.Second)
		end()
		for p, want := range map[Point]int{
			{Label: 28}: 28, {Index: 28}: 28, {Label: 3}: 3, {Time: between}: 1, {Time: after}: 30,
			{Label: 31}: 31, {}: 31,
		} {
			got, _, err := restore(t, store, p)
			if err != nil || len(got.state) != want || got.mostBytes > maxPendingBytes+2*logBytes {
				t.Errorf("%v: %d entries, %d bytes at once, %v", p, len(got.state), got.mostBytes,
					err)
			}
		}
	})
}

// TestHighWriteRate checks that under heavy load, entries are archived while they are still cached
// in memory.
func TestHighWriteRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		r, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		large := strings.Repeat("x", logBytes/16)
		for i := range 200 { // 12 MiB per second
			m.propose(large)
			time.Sleep(20 * time.Millisecond)
			if left := len(m.entries) - int(r.Status().Archived.Index); i > 100 && left > 24 {
				t.Errorf("%d entries are not archived", left)
			}
		}
		end()
	})
}

// TestNoBaseOfAnEmptyLog checks that a recorder waits for the first entry. The end object cannot
// list a base snapshot at index 0, so its loss would go unnoticed.
func TestNoBaseOfAnEmptyLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(time.Minute)
		m.propose("a")
		time.Sleep(time.Minute)
		end()
		c, err := Load(t.Context(), store)
		if err != nil || len(c.Histories) != 1 {
			t.Fatalf("%+v, %v", c, err)
		}
		if bases := c.Histories[0].Bases; len(bases) != 1 || bases[0].Index != 1 {
			t.Errorf("base snapshots: %+v", bases)
		}
	})
}

// TestNewMemberContinuesAfterACrash starts a writer whose log begins after the proof in the end
// object, as if it had joined in the last seconds before the previous writer crashed.
func TestNewMemberContinuesAfterACrash(t *testing.T) {
	for name, c := range map[string]struct {
		boot, histories int
	}{"same entries": {0, 1}, "other entries": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, old, joined := newMemory(), &member{first: 1}, &member{first: 4}
				propose := func(data ...string) {
					for _, d := range data {
						old.propose(d)
						joined.propose(d)
					}
				}
				propose("a", "a")
				_, end := recorded(t, Config{Store: store, Source: old, Group: "g"})
				time.Sleep(endInterval / 2)
				joined.boot = c.boot
				propose("b", "b", "")
				crashed := store.clone()
				for objects := len(crashed.objects); len(crashed.objects) == objects; {
					time.Sleep(10 * time.Millisecond)
					crashed = store.clone() // has the new log object, but still the old end object
				}
				end()

				_, end = recorded(t, Config{Store: crashed, Source: joined, Group: "g"})
				joined.propose("c")
				time.Sleep(2 * takeoverDelay)
				end()
				mustVerify(t, crashed)
				catalog, err := Load(t.Context(), crashed)
				if err != nil || len(catalog.Histories) != c.histories {
					t.Fatalf("%d histories, want %d: %v", len(catalog.Histories), c.histories, err)
				}
			})
		})
	}
}
