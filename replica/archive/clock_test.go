package archive

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// skewedStore makes its writer's clock appear an hour behind to other readers.
type skewedStore struct {
	*memory
	mu    sync.Mutex
	wrote []byte // the last end object, as its writer sees it
}

func (b *skewedStore) Put(ctx context.Context, name string, data []byte) error {
	n, _ := parseName(name)
	if n.kind != kindEnd {
		return b.memory.Put(ctx, name, data)
	}
	b.mu.Lock()
	b.wrote = slices.Clone(data)
	b.mu.Unlock()
	var e end
	if err := decodeJSON(n, data, &e); err != nil {
		return err
	}
	e.Time = e.Time.Add(-time.Hour)
	return b.memory.Put(ctx, name, encodeJSON(n, e))
}

func (b *skewedStore) Read(ctx context.Context, name string) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n, _ := parseName(name); n.kind == kindEnd && b.wrote != nil {
		return b.wrote, nil
	}
	return b.memory.Read(ctx, name)
}

// TestWriterWithSlowClockIsDetected checks that an active writer is detected even if its clock is
// behind.
func TestWriterWithSlowClockIsDetected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := &skewedStore{memory: newMemory()}, &member{first: 1}
		m.propose("a")
		writer, end := recorded(t, Config{Store: store, Source: m, Group: "old"})
		defer end()
		time.Sleep(3 * time.Hour)
		restored := &member{first: 1, boot: 1}
		restored.propose("b")
		r, endOther := recorded(t, Config{
			Store: store.memory, Source: restored, Group: "new",
			Succeeds: func(Mark) bool { return true },
		})
		defer endOther()
		time.Sleep(time.Hour)
		got := r.Status().Problem
		if !strings.Contains(got, "another cluster is writing to this archive") {
			t.Errorf("problem of the second group: %q", got)
		}
		if got := writer.Status().Problem; got != "" {
			t.Errorf("problem of the active writer: %q", got)
		}
	})
}

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func atSecond(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

// archiveWithTimes returns an archive in which revision i+1 has the time seconds[i]. Each log
// object holds perLog revisions, and the given revisions have a base snapshot.
func archiveWithTimes(t *testing.T, seconds []int, perLog int, bases ...int) Store {
	store, m := newMemory(), &member{first: 1}
	w := writer{to: store, budget: New(Config{Store: store, Source: m}).cfg.Budget, run: 1, next: 2}
	var marks []Mark
	for i, s := range seconds {
		m.propose("x")
		mark := Mark{Index: group.Index(i + 1), Label: uint64(i + 1), Time: atSecond(s)}
		var err error
		if i == 0 || slices.Contains(bases, i+1) {
			view, _, _ := m.View()
			_, err = writeBase(t.Context(), store, w.budget, 1, mark, view,
				func() error { return nil })
		}
		if i > 0 {
			marks = append(marks, mark)
		}
		if err == nil && (len(marks) == perLog || i == len(seconds)-1) {
			err = w.write(t.Context(), m.entries[w.next-1:], marks)
			marks = nil
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return store
}

// TestRestoreAfterClockStep restores by time from archives whose clock was wrong for a while.
func TestRestoreAfterClockStep(t *testing.T) {
	const hour, year = 3600, 365 * 24 * 3600
	for name, c := range map[string]struct {
		seconds []int
		at      int
		// want is the revision, or 0 if the time is ambiguous. text is in the warning or the error.
		want int
		text string
	}{
		"in order":          {[]int{0, 10, 20, 30, 40}, 25, 3, ""},
		"skew of a second":  {[]int{0, 10, 9, 30, 40}, 35, 4, ""},
		"ahead earlier":     {[]int{0, hour, 20, 30, 40, 50}, 35, 4, "went backward"},
		"a year ahead":      {[]int{0, year, year + 10, 30, 40, 50}, 45, 5, "went backward"},
		"behind later":      {[]int{0, 10, 20, 30 - hour, 40, 50}, 15, 2, "went backward"},
		"behind at the end": {[]int{0, 10, 20, 30 - hour, 40 - hour}, 15, 2, "went backward"},
		"ahead at first":    {[]int{hour, 10, 20, 30, 40}, 25, 3, "went backward"},
		"behind just then":  {[]int{0, 10, 20 - hour, 30, 40}, 15, 0, "revision 2 to revision 3"},
		"ahead just then":   {[]int{0, 10, 20 + hour, 30, 40}, 25, 0, "revision 2 to revision 3"},
		"set back for good": {
			[]int{0, 10, 20, 30, 40, 5, 15, 25, 35, 45}, 22, 0, "revision 3, revision 7",
		},
	} {
		for _, perLog := range []int{1, 2, 100} {
			for base := range c.seconds {
				store := archiveWithTimes(t, c.seconds, perLog, base+1)
				got, done, err := restore(t, store, Point{Time: atSecond(c.at)})
				switch {
				case c.want == 0 && errors.Is(err, ErrAmbiguousTime) &&
					strings.Contains(err.Error(), c.text):
				case err == nil && len(got.state) == c.want &&
					strings.Contains(done.Warning, c.text) && (c.text != "" || done.Warning == ""):
				default:
					t.Errorf("%s, %d per log, base %d: revision %d, %+v, %v; want %d and %q",
						name, perLog, base+1, len(got.state), done, err, c.want, c.text)
				}
			}
		}
	}
}

// TestGeneratedClockSteps makes the clock wrong once or twice, for a random period and by a random
// offset. A restore by time must then be right, or fail, or warn.
func TestGeneratedClockSteps(t *testing.T) {
	const revisions, gap = 24, 10
	right := 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 43))
		seconds := make([]int, revisions)
		for i := range seconds {
			seconds[i] = i * gap
		}
		for range 1 + rng.IntN(2) {
			offset := (1 - 2*rng.IntN(2)) * []int{45, 3600, 365 * 24 * 3600}[rng.IntN(3)]
			from := 1 + rng.IntN(revisions-2)
			for i, end := from, min(from+1+rng.IntN(6), revisions-1); i < end; i++ {
				seconds[i] = i*gap + offset
			}
		}
		store := archiveWithTimes(t, seconds, 1+rng.IntN(8), 1+rng.IntN(revisions))
		want := 1 + rng.IntN(revisions-1)
		got, done, err := restore(t, store, Point{Time: atSecond(want*gap - gap/2)})
		switch {
		case err == nil && len(got.state) == want:
			right++
		case err == nil && done.Warning != "", errors.Is(err, ErrAmbiguousTime):
		default:
			t.Errorf("seed %d: times %v: restored revision %d instead of %d without a warning: %v",
				seed, seconds, len(got.state), want, err)
		}
	}
	if right < 150 {
		t.Errorf("only %d of 300 restores succeeded with the right state", right)
	}
}

// TestRetentionAfterClockStep checks that a base snapshot from a clock that was behind does not
// make the earlier ones older.
func TestRetentionAfterClockStep(t *testing.T) {
	const day = 24 * 3600
	store := archiveWithTimes(t, []int{0, day, -900 * day, 3 * day, 4 * day}, 1, 2, 3, 4, 5)
	keep := Retention{All: 5 * 24 * time.Hour}
	done, err := Prune(t.Context(), store, keep, atSecond(4*day), true)
	if err != nil || done.From.Label != 1 {
		t.Errorf("Prune keeps everything from %+v, %v; want revision 1", done, err)
	}
	var flapping []Base // within one hour, between two leaders whose clocks differ by ten days
	for i := range 20 {
		flapping = append(flapping, Base{Mark: Mark{Time: atSecond(i*180 - i%2*10*day)}})
	}
	if age := recordedAges(36*time.Hour)(flapping, pruned{})[0]; age > time.Hour {
		t.Errorf("the first base snapshot is %v old, want at most an hour", age)
	}
}
