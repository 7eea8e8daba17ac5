package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
)

// TestChildrenBackwards checks that paging backward and forward from any position yields all
// children of a prefix, even if so many keys are newer than the listed revision that the skip
// budget runs out.
func TestChildrenBackwards(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	s := openState(t, openDB(t), Options{})
	name := func() string {
		var b strings.Builder
		for range 1 + random.IntN(6) {
			b.WriteByte("abc//\xff"[random.IntN(6)])
		}
		return b.String()
	}
	for range 600 {
		write(t, s, func(w *Writer) {
			key, end := []byte(name()), []byte(nil)
			if random.IntN(3) > 0 {
				w.Put(key, []byte("value"), 0)
				return
			}
			if random.IntN(9) == 0 {
				key, end = keyspace.PrefixRange(string(key))
			}
			if _, _, err := w.DeleteRange(key, end, false); err != nil {
				t.Fatal(err)
			}
		})
	}
	for range 1000 {
		b := ListRequest{
			Delimiter: "/", Revision: random.Int64N(s.view.Meta.Revision) + 1,
			Limit: 1 + random.IntN(5),
		}
		if random.IntN(3) == 0 {
			b.Prefix = name()
		}
		maxSkipped := 5 + random.IntN(100)
		// read returns the children from the position in b up to, but not including, UpTo.
		read := func(b ListRequest, upTo string) (out []string, previous string) {
			for first := true; ; first = false {
				level, err := s.children(b, maxSkipped)
				if err != nil {
					t.Fatal(err)
				}
				if first {
					previous = level.Previous
				}
				for _, c := range level.Children {
					if upTo == "" || c.Name < upTo {
						out = append(out, fmt.Sprintf("%q", c.Name))
					}
				}
				if !level.More || (upTo != "" && level.Next >= upTo) {
					return out, previous
				}
				b.From, b.Back = level.Next, 0
			}
		}
		b.From, b.Back = b.Prefix+name(), 1+random.IntN(5)
		got, previous := read(b, "")
		for previous != "" {
			var before []string
			from := previous
			b.From, b.Back = from, 1+random.IntN(5)
			before, previous = read(b, from)
			if previous >= from {
				t.Fatalf("from %q back to %q", from, previous)
			}
			got = append(before, got...)
		}
		want := naiveChildren(t, s, b)
		for i := range want {
			want[i], _, _ = strings.Cut(want[i], " ")
		}
		if !slices.Equal(got, want) {
			t.Fatalf("below %q at %d: %q, want %q", b.Prefix, b.Revision, got, want)
		}
	}
}
