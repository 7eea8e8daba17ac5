package subtree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client/keyspb"
)

// undoPartBytes is the size at which PlanUndoInParts ends a part.
const undoPartBytes = 1 << 20

// ErrCannotUndo is returned, wrapped, if the history has nothing that an undo could return to.
var ErrCannotUndo = errors.New("cannot undo")

// Leases reads the leases of a cluster.
type Leases interface {
	LeaseTimeToLive(
		context.Context, *pb.LeaseTimeToLiveRequest,
	) (*pb.LeaseTimeToLiveResponse, error)
}

// Reason is why an undo leaves a key as it is.
type Reason string

// The reasons of Skipped.
const (
	// ChangedLater marks a key with a change that the user has not selected or not seen.
	ChangedLater Reason = "changed_later"
	// HasLease marks a key that belongs to the holder of a lease, such as a lock.
	HasLease Reason = "has_lease"
	// LeaseExpired marks a key that would be permanent without the lease that it had.
	LeaseExpired Reason = "lease_expired"
)

// Skipped is a key that an undo leaves as it is.
type Skipped struct {
	Key    string
	Reason Reason
}

// NamesKey reports whether a name looks like a whole key, because it does not end with a separator.
func NamesKey(name string) bool { return endsInWord(name) }

// UndoOptions describes an undo. Exactly one of To and Revert is set.
type UndoOptions struct {
	// Prefixes selects the keys. They may overlap.
	Prefixes []string
	// SelectsKeys makes those of the Prefixes that satisfy NamesKey select only that key.
	SelectsKeys bool
	// To returns all keys to a moment.
	To Moment
	// Revert takes back the changes of these revisions, and no others.
	Revert Revisions
	// Seen is the revision of a plan that the user has reviewed, or 0 for the current one. The plan
	// is then the same again, and Apply skips the keys that have changed since.
	Seen int64
	// IncludeLeased also deletes keys that have a lease, and restores those whose lease exists.
	IncludeLeased bool
}

// PlanUndo plans an undo. It returns a *KubernetesError for one that could damage Kubernetes.
func (s Source) PlanUndo(ctx context.Context, o UndoOptions) (*Plan, error) {
	var changes []Change
	var skipped []Skipped
	var sizeBytes int64
	p, err := s.PlanUndoInParts(ctx, o, func(part *Plan) error {
		changes, skipped = append(changes, part.Changes...), append(skipped, part.Skipped...)
		for _, c := range part.Changes {
			sizeBytes += sizeOf(c.Old) + int64(len(c.Key)+len(c.Value))
		}
		return s.checkSize(sizeBytes, o.Prefixes[0])
	})
	if err != nil {
		return nil, err
	}
	p.Changes, p.Skipped = changes, skipped
	return p, nil
}

// PlanUndoInParts is like PlanUndo, but passes the changes and the skipped keys to visit in parts,
// and returns the rest of the plan. The return to a moment then holds only the keys of Kubernetes
// objects in memory. The plan can still be rejected after a visit, so visit must not write keys.
func (s Source) PlanUndoInParts(
	ctx context.Context, o UndoOptions, visit func(part *Plan) error,
) (*Plan, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	s.selectsKeys = o.SelectsKeys
	u := &undoPlanner{
		source: s, options: o, visit: visit, leases: leaseCache{},
		finder: s.newObjectFinder(), objects: make(map[string]*objectChange),
		plan: &Plan{Prefixes: o.disjointPrefixes(), SelectsKeys: o.SelectsKeys},
	}
	var err error
	if len(o.Revert) > 0 {
		err = u.revert(ctx)
	} else {
		err = u.returnToMoment(ctx)
	}
	if err == nil {
		err = u.checkObjects(ctx)
	}
	if err != nil {
		return nil, err
	}
	return u.plan, u.flush()
}

func (o UndoOptions) validate() error {
	if o.To.IsZero() == (len(o.Revert) == 0) || o.Seen < 0 || o.To.Revision < 0 {
		return fmt.Errorf("%w: an undo requires either a moment or revisions to revert", ErrInvalid)
	}
	if len(o.Prefixes) == 0 {
		return fmt.Errorf("%w: an undo requires a prefix", ErrInvalid)
	}
	return nil
}

// disjointPrefixes returns the prefixes in order, without those that another one includes.
func (o UndoOptions) disjointPrefixes() (kept []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.Prefixes))) {
		if n := len(kept); n > 0 {
			isKey := o.SelectsKeys && NamesKey(kept[n-1])
			if !isKey && strings.HasPrefix(name, kept[n-1]) {
				continue
			}
		}
		kept = append(kept, name)
	}
	return kept
}

// undoPlanner decides about each key that differs.
type undoPlanner struct {
	source  Source
	options UndoOptions
	visit   func(*Plan) error
	// plan has the changes and the skipped keys of the current part, whose size is partBytes.
	plan      *Plan
	partBytes int64
	leases    leaseCache
	finder    *objectFinder
	// objects has the changes of Kubernetes objects in all parts, by key. Its size is objectBytes.
	objects     map[string]*objectChange
	objectBytes int64
}

// returnToMoment plans to restore each key that differs from its state at the moment.
func (u *undoPlanner) returnToMoment(ctx context.Context) error {
	to, seen := u.options.To, u.options.Seen
	for _, prefix := range u.plan.Prefixes {
		if to.Time.IsZero() && !u.options.To.Time.IsZero() {
			if err := u.checkSameMoment(ctx, prefix, to.Revision); err != nil {
				return err
			}
		}
		unchanged, differs := u.plan.Unchanged, false
		err := u.source.compare(ctx, prefix, to, u.source.newCursor(prefix, seen), u.plan,
			func(then, now *mvccpb.KeyValue) error {
				differs = true
				return u.restore(ctx, then, now)
			})
		if err != nil {
			return err
		}
		// Such a time is far more often a wrong date or zone than a wish to delete every key.
		if !to.Time.IsZero() && u.plan.PastRevision == 1 {
			return fmt.Errorf("%w: the cluster had no keys yet at %s: check the date and the "+
				"time zone, or specify revision 1", ErrCannotUndo, to.Time.Format(time.RFC3339))
		}
		if !differs && u.plan.Unchanged == unchanged {
			u.plan.Unmatched = append(u.plan.Unmatched, prefix)
		}
		// The first prefix fixes both revisions, so that all keys return to one state.
		to, seen = Moment{Revision: u.plan.PastRevision}, u.plan.Revision
	}
	return nil
}

// checkSameMoment fails unless a prefix was at the requested time as it was at a revision. A member
// resolves a time only for the keys that it reads, and wrong clocks may affect only this prefix.
func (u *undoPlanner) checkSameMoment(ctx context.Context, prefix string, revision int64) error {
	key, end := u.source.bounds(prefix)
	count := &pb.RangeRequest{Key: key, RangeEnd: end, CountOnly: true}
	own, err := u.source.RangeAt(ctx, count, u.options.To,
		func(*pb.RangeResponse) error { return nil })
	if err != nil {
		return fmt.Errorf("read prefix %q: %w", prefix, err)
	}
	if own == revision {
		return nil
	}
	first, last := min(own, revision), max(own, revision)
	return u.source.Changes(ctx, &keyspb.ChangesRequest{
		Key: key, RangeEnd: end, Limit: 1,
		Since: &keyspb.Moment{Revision: first + 1}, Until: &keyspb.Moment{Revision: last},
	}, func(resp *keyspb.ChangesResponse) error {
		if len(resp.Changes) == 0 && resp.Gap == nil {
			return nil
		}
		return fmt.Errorf("%w: that time is revision %d for %q, but %d for %q: specify a revision",
			ErrCannotUndo, revision, u.plan.Prefixes[0], own, prefix)
	})
}

// restore plans to return a key from its state now to an earlier one. One of them may be nil.
func (u *undoPlanner) restore(ctx context.Context, then, now *mvccpb.KeyValue) error {
	change := changeBetween(now, then)
	// Deleting a lock would let a second client in, and restoring one would block all others. A
	// permanent key that has got a lease by mistake is restored, because it would expire.
	isLeased := change.Lease != 0 || (change.Action == Delete && now.Lease != 0)
	if isLeased && !u.options.IncludeLeased {
		return u.skip(change.Key, HasLease)
	}
	isExpired, err := u.leases.hasExpired(ctx, u.source, change)
	if err != nil {
		return err
	}
	if isExpired {
		return u.skip(change.Key, LeaseExpired)
	}
	if err := u.noteObject(ctx, change); err != nil {
		return err
	}
	u.plan.Changes = append(u.plan.Changes, change)
	return u.grow(sizeOf(then) + sizeOf(now))
}

func (u *undoPlanner) skip(key string, reason Reason) error {
	u.plan.Skipped = append(u.plan.Skipped, Skipped{key, reason})
	return u.grow(int64(len(key)) + entryOverheadBytes)
}

func (u *undoPlanner) grow(sizeBytes int64) error {
	u.partBytes += sizeBytes
	if u.partBytes < undoPartBytes {
		return nil
	}
	return u.flush()
}

func (u *undoPlanner) flush() error {
	part := *u.plan
	u.plan.Changes, u.plan.Skipped, u.partBytes = nil, nil, 0
	return u.visit(&part)
}
