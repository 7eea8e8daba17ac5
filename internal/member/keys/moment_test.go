package keys

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// stampedHistory has one change in each revision from 2 onward, unless its key is "".
type stampedHistory struct {
	History
	keys      []string
	millis    []int64
	compacted int64
	reads     int
}

func newStampedHistory() *stampedHistory {
	return &stampedHistory{keys: make([]string, 2), millis: make([]int64, 2), compacted: -1}
}

func (h *stampedHistory) add(key string, millis int64) {
	h.keys, h.millis = append(h.keys, key), append(h.millis, millis)
}

func (h *stampedHistory) Revision() int64        { return int64(len(h.keys) - 1) }
func (h *stampedHistory) CompactRevision() int64 { return h.compacted }

func (h *stampedHistory) NextAttribution(from int64) (int64, string, error) {
	h.reads++
	for from = max(from, h.compacted); from <= h.Revision(); from++ {
		switch source := (attribution.Source{Time: time.UnixMilli(h.millis[from])}); {
		case h.keys[from] == "":
		case h.millis[from] == 0:
			return from, "", nil
		default:
			return from, string(attribution.Append(nil, &source)), nil
		}
	}
	return 0, "", nil
}

func (h *stampedHistory) Changes(
	of mvcc.Selection, from, to int64, limit int,
) (found []mvcc.Revision, next int64, _ error) {
	for next = from; next <= to && len(found) < limit; next++ {
		if h.keys[next] == of.Key {
			found = append(found, mvcc.Revision{Main: next})
		}
	}
	return found, next, nil
}

// resolve describes the result of revisionAt for the key a.
func (h *stampedHistory) resolve(t *testing.T, millis int64) string {
	revision, err := revisionAt(t.Context(), h, mvcc.Selection{Key: "a"}, millis, 0)
	if e, ok := errors.AsType[ambiguousTimeError](err); ok {
		return fmt.Sprintf("%d to %d", e.first, e.last)
	}
	if e, ok := errors.AsType[tooEarlyError](err); ok {
		return fmt.Sprint("within ", e.revision)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(revision)
}

const minute = int64(60_000)

// parseHistory reads changes such as a100, for the key a at minute 100. a0 has no time, and - is a
// revision without a change. The first one is revision 2.
func parseHistory(text string) *stampedHistory {
	h := newStampedHistory()
	for change := range strings.FieldsSeq(text) {
		var minutes int64
		_, _ = fmt.Sscan(change[1:], &minutes)
		h.add(strings.Trim(change[:1], "-"), minutes*minute)
	}
	return h
}

func TestRevisionAt(t *testing.T) {
	for _, c := range []struct {
		name, history string
		compacted, at int64
		want          string
	}{
		{"empty", "", 0, 5, "1"},
		{"before the first change", "a10 a20", 0, 5, "1"},
		{"at a change", "a10 a20", 0, 10, "2"},
		{"after the last change", "a10 a20", 0, 25, "3"},
		{"compacted", "a10 a20 a30", 3, 15, "within 3"},
		{"at the compaction", "a10 a20 a30", 3, 25, "3"},
		{"across a restore", "a10 - - - a20 - -", 0, 15, "2"},
		{"at a restore", "a10 - a20", 3, 15, "within 3"},
		{"before a migration", "a0 b0 a0 a20 a30", 0, 15, "within 4"},
		{"migrated without changes", "a0 a0", 0, 15, "within 3"},
		{"after a migration", "a0 a0 b20 a30", 0, 25, "4"},
		{"outlier ahead", "b10 b71 a12 a14", 0, 13, "4"},
		{"outlier in the range", "b10 a71 a12 a12 a14", 0, 13, "5"},
		{"outlier behind", "a110 a112 a114 a55 a116", 0, 111, "2"},
		{"outlier at the time", "a10 a12 b73 a14", 0, 13, "3"},
		{"outlier of the range at the time", "a10 a12 a73 a14 a15", 0, 13, "3 to 4"},
		{"outlier at the compaction", "a10 b71 a14 a15", 3, 12, "within 3"},
		{"clock is still behind", "a110 a112 a114 a1 a2", 0, 111, "2"},
		{"clock was ahead", "a10 a71 a72 a13 a14 a16 a17", 0, 15, "6"},
		{"time while the clock was ahead", "a10 a71 a73 a14 a15 a16 a17", 0, 12, "2 to 4"},
		{"clock was ahead for long", "a10 a71 a72 a73 a74 a16", 0, 15, "2 to 6"},
		{"clock was set back", "a10 a12 a14 a16 a12 a14 a16 a18", 0, 13, "3 to 6"},
		{"before the clock was set back", "a8 a10 a12 a14 a16 a12 a14 a16", 0, 9, "2"},
		{"range is the same at both times", "a10 b12 b14 b16 b12 b14 b16 a18", 0, 13, "3"},
	} {
		h := parseHistory(c.history)
		h.compacted = c.compacted
		if got := h.resolve(t, c.at*minute); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// TestRevisionAtWithSlightlySkewedClocks writes each key through a member with its own clock. The
// times of one key are in order, so the result for that key must be exact.
func TestRevisionAtWithSlightlySkewedClocks(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		skews := map[string]int64{"a": 0, "b": rng.Int64N(200) - 100, "c": rng.Int64N(1000)}
		h := newStampedHistory()
		for now := int64(1000); now < 1300; now += rng.Int64N(5) {
			key := string(rune('a' + rng.IntN(3)))
			h.add(key, now+skews[key])
		}
		at := 990 + rng.Int64N(320)
		got, err := revisionAt(t.Context(), h, mvcc.Selection{Key: "a"}, at, 0)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for revision, key := range h.keys {
			if key == "a" && (int64(revision) <= got) != (h.millis[revision] <= at) {
				t.Fatalf("seed %d: got revision %d for %d ms, but revision %d has %d ms", seed, got,
					at, revision, h.millis[revision])
			}
		}
	}
}

// TestRevisionAtWithWrongClocks writes once a minute. The key a has right times, and b wrong ones.
// The result must have the right changes of a or, if that is allowed, be an error that includes it.
func TestRevisionAtWithWrongClocks(t *testing.T) {
	const start, count = 1e6 * minute, 3000
	for _, c := range []struct {
		name    string
		isWrong func(rng *rand.Rand, i, around int64) bool
		mayFail bool
	}{
		{"isolated", func(_ *rand.Rand, i, around int64) bool { return i%31 == around%31 }, false},
		{"one period", func(_ *rand.Rand, i, around int64) bool {
			return i >= around && i < around+around%500
		}, true},
		{"one member of three", func(rng *rand.Rand, _, _ int64) bool {
			return rng.IntN(3) == 0
		}, true},
		{"the busiest member", func(rng *rand.Rand, _, _ int64) bool {
			return rng.IntN(3) != 0
		}, true},
	} {
		for seed := range uint64(50) {
			rng := rand.New(rand.NewPCG(seed, 0))
			skew := []int64{60, 1000, 100_000}[rng.IntN(3)] * minute * (2*rng.Int64N(2) - 1)
			h, around := newStampedHistory(), 2+rng.Int64N(count)
			for i := int64(2); i < count; i++ {
				if i > 5 && i < count-5 && c.isWrong(rng, i, around) {
					h.add("b", start+i*minute+skew)
				} else {
					h.add("a", start+i*minute)
				}
			}
			want := 2 + rng.Int64N(count-2)
			h.compacted = rng.Int64N(2) * rng.Int64N(want)
			for h.compacted > 0 && h.keys[h.compacted] == "b" {
				h.compacted--
			}
			got, err := revisionAt(t.Context(), h, mvcc.Selection{Key: "a"},
				start+want*minute+minute/2, 0)
			found := candidates{got, got}
			if e, ok := errors.AsType[ambiguousTimeError](err); ok && c.mayFail {
				found, err = e.candidates, nil
			}
			differs, _ := nextChange(t.Context(), h, mvcc.Selection{Key: "a"},
				min(want, found.last)+1, max(want, found.first))
			if _, isEarly := errors.AsType[tooEarlyError](err); isEarly && c.mayFail {
				continue
			}
			if err != nil || differs != 0 || h.reads > maxSamples+10 {
				t.Errorf("%s, seed %d, skew %d min: got %v, %v after %d reads, want %d", c.name,
					seed, skew/minute, found, err, h.reads, want)
			}
		}
	}
}

func TestRevisionAtReadsFewTimes(t *testing.T) {
	h := newStampedHistory()
	for i := range int64(1 << 17) {
		h.add("a", (i+1)*minute)
	}
	if got := h.resolve(t, 50_000*minute); got != "50001" || h.reads > 3*17+2*neighbors {
		t.Errorf("got revision %s after %d reads", got, h.reads)
	}
}

// TestListEndsBeforeAMigration checks that changes without a time do not pass for early ones.
func TestListEndsBeforeAMigration(t *testing.T) {
	h := parseHistory("a0 a0 a20")
	l := &changeLister{
		req:  &keyspb.ChangesRequest{Until: &keyspb.Moment{UnixMillis: 15 * minute}},
		keys: mvcc.Selection{Key: "a"},
	}
	if err := l.locate(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if err := l.locateEnd(t.Context(), h); !errors.Is(err, ErrNoHistory) {
		t.Errorf("got %v, and a list up to revision %d", err, l.last)
	}
}
