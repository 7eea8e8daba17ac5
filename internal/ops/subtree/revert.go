package subtree

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client/keyspb"
)

// revertPageKeys is the number of keys whose current pairs a revert reads before it compares them.
const revertPageKeys = 4096

// effect is the state of a key before and after the reverted changes.
type effect struct{ before, after keyState }

// keyState is a compact mvccpb.KeyValue, because a revert holds two for each key.
type keyState struct {
	value  []byte
	lease  int64
	exists bool
}

// pair returns nil for a missing key.
func (s keyState) pair(key string) *mvccpb.KeyValue {
	if !s.exists {
		return nil
	}
	return &mvccpb.KeyValue{Key: []byte(key), Value: s.value, Lease: s.lease}
}

func (e effect) sizeBytes(key string) int64 {
	return int64(len(key) + 2*entryOverheadBytes + len(e.before.value) + len(e.after.value))
}

// revert plans to restore each key that is still as the reverted changes have left it.
func (u *undoPlanner) revert(ctx context.Context) error {
	effects := make(map[string]effect)
	for _, prefix := range u.plan.Prefixes {
		if err := u.readEffects(ctx, prefix, effects); err != nil {
			return err
		}
	}
	if len(effects) == 0 {
		return fmt.Errorf("%w revision %s: it has not changed any of the selected keys",
			ErrCannotUndo, u.options.Revert)
	}
	keys := slices.Sorted(maps.Keys(effects))
	u.plan.Revision = u.options.Seen
	done := 0
	for page := range slices.Chunk(keys, revertPageKeys) {
		if err := u.revertKeys(ctx, page, effects); err != nil {
			return err
		}
		done += len(page)
		if u.source.Progress != nil {
			u.source.Progress(int64(done), int64(len(keys)))
		}
	}
	return nil
}

// revertKeys plans some of the keys, and removes their effects.
func (u *undoPlanner) revertKeys(
	ctx context.Context, keys []string, effects map[string]effect,
) error {
	source := u.source
	source.Progress = nil
	kvs, revision, err := source.readKeys(ctx, keys, u.plan.Revision)
	if err != nil {
		return err
	}
	u.plan.Revision = revision
	current := byKey(kvs)
	for _, key := range keys {
		before, after := effects[key].before.pair(key), effects[key].after.pair(key)
		delete(effects, key)
		// States are compared instead of revisions, so that an undo can be undone and repeated.
		switch now := current[key]; {
		case isSame(now, before) || isSame(before, after):
			u.plan.Unchanged++
		case isSame(now, after):
			err = u.restore(ctx, before, now)
		default:
			err = u.skip(key, ChangedLater)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readEffects adds the effects of the reverted revisions on the keys under prefix.
func (u *undoPlanner) readEffects(
	ctx context.Context, prefix string, effects map[string]effect,
) error {
	revisions := u.options.Revert
	req := u.source.changesIn(prefix, revisions)
	req.WithPrevious, req.MaxValueBytes = true, math.MaxInt64
	var sizeBytes int64
	// overwritten has the keys whose last change was not one of the reverted ones.
	overwritten := make(map[string]bool)
	return u.source.Changes(ctx, req, func(resp *keyspb.ChangesResponse) error {
		if gap := resp.Gap; gap != nil && revisions.overlaps(gap.First, gap.Last) {
			return fmt.Errorf("%w revision %s: the history up to revision %d has been compacted, "+
				"and %s", ErrCannotUndo, revisions, gap.Last, gap.Reason)
		}
		for _, c := range resp.Changes {
			key := string(c.Key)
			e, isKnown := effects[key]
			if !revisions.Contains(c.Revision) {
				if isKnown {
					overwritten[key] = true
				}
				continue
			}
			if isKnown {
				sizeBytes -= e.sizeBytes(key)
			}
			// A change between two reverted ones is not reverted, so the key returns to it.
			if !isKnown || overwritten[key] {
				e.before = keyState{c.Previous.GetValue(), c.Previous.GetLease(), c.Previous != nil}
			}
			delete(overwritten, key)
			e.after = keyState{c.Value, c.Lease, !c.Deleted}
			effects[key] = e
			sizeBytes += e.sizeBytes(key)
		}
		return u.source.checkSize(sizeBytes, prefix)
	})
}

// changesIn requests the changes under prefix from the first to the last of the revisions.
func (s Source) changesIn(prefix string, revisions Revisions) *keyspb.ChangesRequest {
	from, end := s.bounds(prefix)
	return &keyspb.ChangesRequest{
		Key: from, RangeEnd: end, Since: &keyspb.Moment{Revision: revisions[0].First},
		Until: &keyspb.Moment{Revision: revisions[len(revisions)-1].Last},
	}
}

// CanRevert reports whether the cluster may be able to revert a revision. etcd is not.
func (s Source) CanRevert(ctx context.Context, prefix string, revision int64) bool {
	nothing := s.changesIn(prefix, Revisions{{revision + 1, revision}})
	err := s.Changes(ctx, nothing, func(*keyspb.ChangesResponse) error { return nil })
	return !errors.Is(err, ErrNoPast)
}

// Shorten joins neighboring ranges of revisions unless a key under one of the prefixes has changed
// between them. Both sets then revert the same changes. On a busy cluster, each transaction of an
// import is a range of its own.
func (s Source) Shorten(ctx context.Context, prefixes []string, r Revisions) Revisions {
	if len(r) < 2 {
		return r
	}
	var foreign Revisions
	for _, prefix := range prefixes {
		err := s.Changes(ctx, s.changesIn(prefix, r), func(resp *keyspb.ChangesResponse) error {
			if resp.Gap != nil {
				foreign.Add(resp.Gap.First, resp.Gap.Last)
			}
			for _, c := range resp.Changes {
				if !r.Contains(c.Revision) {
					foreign.Add(c.Revision, c.Revision)
				}
			}
			return nil
		})
		if err != nil {
			return r // the long form is as correct
		}
	}
	short := slices.Clone(r[:1])
	for i := 1; i < len(r); i++ {
		first := r[i-1].Last + 1
		if foreign.overlaps(first, r[i].First-1) {
			first = r[i].First
		}
		short.Add(first, r[i].Last)
	}
	return short
}
