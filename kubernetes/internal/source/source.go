package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/ops/moment"
)

// Source is the history of a store. It is not safe for concurrent use.
type Source interface {
	// Revision returns the revision at a moment, or the latest one for the zero Moment.
	Revision(ctx context.Context, at moment.Moment) (int64, error)
	// Read calls visit for the keys of ranges at a revision, in any order. If want is not nil, it
	// selects the keys. visit may retain the value.
	Read(ctx context.Context, revision int64, ranges []Range, want func(key string) bool,
		visit func(key string, value []byte)) error
	// Changes calls visit for the changes of ranges from since up to the revision until. Those of
	// one range are in order. The zero Moment stands for the last compaction. gaps describes the
	// parts of that period that the source lacks.
	Changes(ctx context.Context, ranges []Range, since moment.Moment, until int64,
		visit func(Change)) (gaps Gaps, err error)
	Close() error
}

// Change is a write of one key.
type Change struct {
	Key      string
	Revision int64
	// Time is zero if the store did not record it.
	Time time.Time
	// Previous is nil if the key was created, and Value is nil if it was deleted.
	Previous, Value []byte
}

// Gap is a run of revisions whose changes a source lacks.
type Gap struct {
	First, Last int64
	Reason      string
}

func (g Gap) String() string {
	if g.First <= 2 { // the first revision with a change
		return fmt.Sprintf("the changes up to revision %d are not available: %s", g.Last, g.Reason)
	}
	return fmt.Sprintf("the changes of revisions %d to %d are not available: %s", g.First, g.Last,
		g.Reason)
}

// Gaps are in ascending order.
type Gaps []Gap

// After describes the gaps that reach beyond a revision.
func (g Gaps) After(revision int64) (texts []string) {
	for _, gap := range g {
		if gap.Last > revision {
			texts = append(texts, gap.String())
		}
	}
	return texts
}

// Range is the keys from Start up to, but not including, End.
type Range struct{ Start, End string }

// Key returns the range of one key.
func Key(key string) Range { return Range{Start: key, End: key + "\x00"} }

// Prefix returns the range of the keys under a prefix, which must end with a slash.
func Prefix(prefix string) Range { return Range{Start: prefix, End: prefix[:len(prefix)-1] + "0"} }

func contains(ranges []Range, key string) bool {
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.Start <= key && key < r.End })
}

var errNoTimes = errors.New("etcd does not record when a change was made: specify a revision, " +
	"which \"kubectl kvorum history\" lists")

// parseTime returns the zero time for a change without an attribution.
func parseTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339, text)
	return at
}
