package archive

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// bumped is a member whose labels a restore has increased.
type bumped struct{ *member }

const testBump = 1_000_000

func (b bumped) Applied() (group.Index, uint64) {
	index, label := b.member.Applied()
	return index, label + testBump
}

func TestFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, old := newMemory(), &member{first: 1}
		former, end := recorded(t, signed(store, old, "disk1"))
		defer end()
		old.propose("a")
		wait.For(t.Context(), time.Minute)
		for range 2 {
			if err := Fence(t.Context(), store, testBump); err != nil {
				t.Fatal(err)
			}
		}
		wait.For(t.Context(), time.Minute)
		old.propose("b")
		wait.For(t.Context(), 2*refusalRetryDelay)
		if n, _ := newest(t, store); n != 1 ||
			!strings.Contains(former.Status().Problem, "run-00000002/claim") {
			t.Errorf("the fenced group has archived %d entries: %+v", n, former.Status())
		}

		// A recovered member keeps its disk.
		next := &member{first: 1, boot: 1}
		next.propose("c")
		cfg := signed(store, next, "disk1")
		cfg.Source = bumped{next}
		successor, end := recorded(t, cfg)
		defer end()
		wait.For(t.Context(), takeoverDelay/2)
		if s := successor.Status(); s.Problem != "" || s.Base.Index == 0 {
			t.Errorf("the successor has not taken over: %+v", s)
		}
		_, err := Prune(t.Context(), store, Retention{Daily: day}, time.Now(), false)
		wait.For(t.Context(), 2*refusalRetryDelay)
		if s := former.Status(); err != nil || !strings.Contains(s.Problem, errFenced.Error()) {
			t.Errorf("the fence has expired: %+v, %v", s, err)
		}
		if problems, err := Verify(t.Context(), store, nil); len(problems) > 0 || err != nil {
			t.Errorf("%v, %v", problems, err)
		}
	})
}
