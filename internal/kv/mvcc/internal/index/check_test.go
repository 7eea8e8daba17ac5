package index

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// expectBroken fails the test unless f breaks an assertion whose message contains want.
func expectBroken(t *testing.T, want string, f func()) {
	t.Helper()
	defer func() {
		t.Helper()
		err, _ := recover().(error)
		if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a failed assertion about %q", err, want)
		}
	}()
	f()
}

func TestCheckFindsABrokenLayer(t *testing.T) {
	for want, mistake := range map[string]func(l *Layer){
		"a tree of size":              func(l *Layer) { l.live.size++ },
		"the keys of a layer":         func(l *Layer) { l.KeyBytes++ },
		"replaced keys":               func(l *Layer) { l.MarkReplaced(&Entry{Key: "other"}) },
		"either exists or is deleted": func(l *Layer) { l.dead.set(l.Existing("007")) },
		"has its recorded size":       func(l *Layer) { l.live.root.inner.sizes[0]++ },
		"its leaf's newest":           func(l *Layer) { l.Existing("007").Main = 1000 },
		"its parent's":                func(l *Layer) { l.live.root.inner.newest = 0 },
		"has the head":                func(l *Layer) { l.live.root.inner.at[0]++ },
		"skips at most":               func(l *Layer) { l.live.root.inner.skip++ },
		"between the fence keys":      func(l *Layer) { l.Existing("007").Key = "999" },
		"of a leaf precedes":          func(l *Layer) { l.Existing("007").Key = "006" },
		"precedes": func(l *Layer) {
			l.Put(NewPut("007", record.Revision{Main: 1}, new([]byte)), 0)
		},
	} {
		l := NewLayer()
		for i := range int64(3 * maxNodeKeys) {
			l.Put(NewPut(fmt.Sprintf("%03d", i), record.Revision{Main: 2 + i}, new([]byte)), 0)
		}
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		mistake(&l)
		expectBroken(t, want, func() { _ = l.Check() })
	}
}

func TestWrongChangesAreBugs(t *testing.T) {
	l := NewLayer()
	e := NewPut("k", record.Revision{Main: 5}, new([]byte))
	expectBroken(t, "exists before", func() { l.Delete(e, record.Revision{Main: 4}) })

	var queue Garbage
	queue.Push(7, e)
	expectBroken(t, "follows that of 7", func() { queue.Push(6, e) })

	expectBroken(t, "follows its start", func() { new(gapCache).keep("b", gap{end: "a"}, 0) })
	expectBroken(t, "cached values take", (&Cache{used: 1, budget: 1}).MarkCommitted)
}
