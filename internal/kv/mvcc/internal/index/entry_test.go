package index

import (
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

func TestEntryAt(t *testing.T) {
	e := &Entry{
		Key: "k", Main: 9, Sub: 1,
		more: &history{
			older: []OlderRevision{{Main: 2}, {Main: 4, Sub: 3, Dead: true}, {Main: 6},
				{Main: 6, Sub: 2}},
		},
	}
	for _, c := range []struct {
		at   int64
		want record.Revision
		ok   bool
	}{
		{1, record.Revision{}, false}, {2, record.Revision{Main: 2, Sub: 0}, true},
		{3, record.Revision{Main: 2, Sub: 0}, true},
		{4, record.Revision{Main: 4, Sub: 3}, false}, {5, record.Revision{Main: 4, Sub: 3}, false},
		{6, record.Revision{Main: 6, Sub: 2}, true}, {8, record.Revision{Main: 6, Sub: 2}, true},
		{9, record.Revision{Main: 9, Sub: 1}, true},
		{100, record.Revision{Main: 9, Sub: 1}, true},
	} {
		if got, ok := e.At(c.at); got != c.want || ok != c.ok {
			t.Errorf("at %d: %+v, %v", c.at, got, ok)
		}
	}
}
