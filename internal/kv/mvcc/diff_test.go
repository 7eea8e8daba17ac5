package mvcc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
)

// TestSinceMatchesTwoReads checks that Since, however it is paginated, returns exactly the keys
// that differ between a read at the revision and a read at the latest revision.
func TestSinceMatchesTwoReads(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	s := openState(t, openDB(t), Options{})
	name := func() string { return fmt.Sprintf("%c/%d", "ab"[random.IntN(2)], random.IntN(9)) }
	for range 300 {
		write(t, s, func(w *Writer) {
			if random.IntN(3) > 0 {
				w.Put([]byte(name()), fmt.Append(nil, random.IntN(3)), 0)
			} else if _, _, err := w.DeleteRange([]byte(name()), nil, false); err != nil {
				t.Fatal(err)
			}
		})
	}
	pairsAt := func(prefix string, revision int64) map[string]string {
		key, end := read.PrefixRange(prefix)
		all, err := s.Range(t.Context(),
			&pb.RangeRequest{Key: key, RangeEnd: end, Revision: revision})
		if err != nil {
			t.Fatal(err)
		}
		out := make(map[string]string)
		for _, kv := range all.KVs {
			out[string(kv.Key)] = fmt.Sprintf("%d %s", kv.ModRevision, kv.Value)
		}
		return out
	}
	for range 500 {
		q := DiffRequest{
			Prefix: []string{"", "a/", "b/"}[random.IntN(3)], Limit: 1 + random.IntN(5),
			Revision: 1 + random.Int64N(s.view.Meta.Revision),
		}
		then, now := pairsAt(q.Prefix, q.Revision), pairsAt(q.Prefix, 0)
		var got []string
		var changed int64
		for more := true; more; {
			past, err := s.since(t.Context(), q, 1+random.IntN(9), 1+
				random.IntN(3*read.MinComparedBytes))
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range past.Differences {
				got = append(got, d.Key)
				var was, is int64
				_, _ = fmt.Sscan(then[d.Key], &was)
				_, _ = fmt.Sscan(now[d.Key], &is)
				if d.Then != was || d.Deleted != (is == 0) || (!d.Deleted && d.Now != is) ||
					d.Now <= q.Revision {
					t.Fatalf("since %d: %+v, it was %q and is %q", q.Revision, d, then[d.Key],
						now[d.Key])
				}
			}
			changed = max(changed, past.Changed)
			q.From, more = past.Next, past.More
		}
		// Changed must be the last revision up to q.Revision that changed a key.
		if at := max(changed, 1); !maps.Equal(pairsAt(q.Prefix, at), then) ||
			(changed > 1 && maps.Equal(pairsAt(q.Prefix, changed-1), then)) {
			t.Fatalf("below %q up to %d: changed at %d", q.Prefix, q.Revision, changed)
		}
		var want []string
		for key, was := range then {
			if is := now[key]; is == "" || is[len(is)-1] != was[len(was)-1] {
				want = append(want, key)
			}
		}
		for key := range now {
			if then[key] == "" {
				want = append(want, key)
			}
		}
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("below %q since %d: %q, want %q", q.Prefix, q.Revision, got, want)
		}
	}
}

// TestSinceErrors checks compacted and future revisions and a canceled context.
func TestSinceErrors(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	for i := range 2 * index.CancelEvery {
		write(t, s, func(w *Writer) { w.Put(fmt.Append(nil, i), nil, 0) })
	}
	write(t, s, func(w *Writer) {
		if err := w.Compact(9); err != nil {
			t.Fatal(err)
		}
	})
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx      context.Context
		revision int64
		want     error
	}{
		{t.Context(), 8, ErrCompacted}, {t.Context(), 9, nil}, {t.Context(), 1 << 40, ErrFutureRev},
		{gone, 9, context.Canceled},
	} {
		_, err := s.Since(c.ctx, DiffRequest{Revision: c.revision, Limit: 1000})
		if !errors.Is(err, c.want) {
			t.Errorf("since %d: %v, want %v", c.revision, err, c.want)
		}
	}
}

// since is Since with limits on its work.
func (s *State) since(ctx context.Context, q DiffRequest, keys, sizeBytes int) (*Diff, error) {
	s.source.Effort.SkippedKeys = keys
	s.source.Effort.ComparedBytes = sizeBytes
	defer s.resetEffort()
	return s.Since(ctx, q)
}
