package subtree

import (
	"context"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Dropped lists the planned changes that can or need no longer be applied.
type Dropped struct {
	Skipped []Skipped
	// Unneeded lists the keys that already have the planned state.
	Unneeded []string
}

// Drop removes changes from a plan.
func (p *Plan) Drop(d Dropped) {
	isDropped := make(map[string]bool)
	for _, k := range d.Skipped {
		isDropped[k.Key] = true
	}
	for _, key := range d.Unneeded {
		isDropped[key] = true
	}
	p.Skipped = append(p.Skipped, d.Skipped...)
	p.Unchanged += len(d.Unneeded)
	p.Changes = slices.DeleteFunc(p.Changes, func(c Change) bool { return isDropped[c.Key] })
}

// refresh compares changes with the current keys and leases. It returns those that can still be
// applied, with the current pairs as Old and From, and adds the others to dropped.
func (s Source) refresh(ctx context.Context, changes []Change, dropped *Dropped) ([]Change, error) {
	var keys []string
	for _, c := range changes {
		keys = append(keys, c.Key)
		if c.From != nil {
			keys = append(keys, string(c.From.Key))
		}
	}
	s.MaxBytes, s.Progress = math.MaxInt64, nil // the caller has limited the changes
	kvs, _, err := s.readKeys(ctx, keys, 0)
	if err != nil {
		return nil, err
	}
	current, leases := byKey(kvs), leaseCache{}
	var rest []Change
	for _, c := range changes {
		now, source := current[c.Key], current[string(c.From.GetKey())]
		isAsPlanned := now.GetModRevision() == c.Old.GetModRevision() &&
			source.GetModRevision() == c.From.GetModRevision()
		switch {
		case !isAsPlanned && source == nil && isSame(now, c.result()):
			dropped.Unneeded = append(dropped.Unneeded, c.Key)
			continue
		case !isAsPlanned:
			dropped.Skipped = append(dropped.Skipped, Skipped{c.Key, ChangedLater})
			continue
		}
		c.Old, c.From = now, source
		isExpired, err := leases.hasExpired(ctx, s, c)
		switch {
		case err != nil:
			return nil, err
		case isExpired:
			dropped.Skipped = append(dropped.Skipped, Skipped{c.Key, LeaseExpired})
		default:
			rest = append(rest, c)
		}
	}
	return rest, nil
}

// leaseCache records which leases have expired.
type leaseCache map[int64]bool

// hasExpired reports whether a change would attach its key to a lease that no longer exists.
func (cache leaseCache) hasExpired(ctx context.Context, s Source, c Change) (bool, error) {
	// A lease exists for as long as it has a key.
	if c.Lease == 0 || c.Lease == c.Old.GetLease() || c.Lease == c.From.GetLease() {
		return false, nil
	}
	if _, isKnown := cache[c.Lease]; !isKnown {
		resp, err := s.Leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: c.Lease})
		if err != nil {
			return false, fmt.Errorf("read the lease of %q: %w", c.Key, err)
		}
		cache[c.Lease] = resp.TTL <= 0
	}
	return cache[c.Lease], nil
}
