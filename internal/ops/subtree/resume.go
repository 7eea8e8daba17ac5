package subtree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// Header returns the cluster's ID and revision. The caller must be allowed to read key.
func (s Source) Header(ctx context.Context, key string) (*pb.ResponseHeader, error) {
	from, _ := bounds(key)
	resp, err := s.KV.Range(ctx, &pb.RangeRequest{Key: from, CountOnly: true})
	if err != nil {
		return nil, fmt.Errorf("read the cluster ID: %w", err)
	}
	return resp.Header, nil
}

// IsCompacted reports whether a revision is known to have been compacted. The caller must be
// allowed to read key.
func (s Source) IsCompacted(ctx context.Context, key string, revision int64) bool {
	from, _ := bounds(key)
	_, err := s.KV.Range(ctx, &pb.RangeRequest{Key: from, CountOnly: true, Revision: revision})
	return errhint.Same(err, rpctypes.ErrGRPCCompacted)
}

// CheckCluster returns ErrOtherCluster unless source is the cluster of the plan. In another one,
// the keys to create may be just as absent, so the preconditions would not protect it.
func (s *SavedPlan) CheckCluster(ctx context.Context, source Source) error {
	errFound := errors.New("found")
	var firstKey string
	err := s.eachSaved(func(c savedChange) error {
		firstKey = string(c.Key)
		return errFound
	})
	if !errors.Is(err, errFound) {
		return err
	}
	header, err := source.Header(ctx, firstKey)
	if err != nil {
		return err
	}
	reached := s.Revision
	if n := len(s.Revisions); n > 0 {
		reached = s.Revisions[n-1].Last
	}
	switch {
	case header.GetClusterId() != s.ClusterID:
		return fmt.Errorf("%w: it was made for cluster %x, but this is cluster %x",
			ErrOtherCluster, s.ClusterID, header.GetClusterId())
	case header.GetRevision() < reached:
		// Clusters with the same peer URLs and token have the same ID.
		return fmt.Errorf("%w: its cluster had reached revision %d, but this one is at revision "+
			"%d, so it has been restored or created again", ErrOtherCluster, reached,
			header.GetRevision())
	}
	return nil
}

// Remaining returns the changes that are left, as the current keys show them. Keys that another
// client has changed are added to Skipped. It holds only a part of the plan in memory.
func (s *SavedPlan) Remaining(source Source) Changes { return remaining{s, source} }

type remaining struct {
	saved  *SavedPlan
	source Source
}

func (r remaining) each(ctx context.Context, of []group, visit func(Change) error) error {
	var part []Change
	var partBytes int
	// wasDone has the keys of part that the recorded progress covers.
	wasDone := make(map[string]bool)
	flush := func() error {
		rest, err := r.filter(ctx, part, wasDone)
		for i := 0; i < len(rest) && err == nil; i++ {
			err = visit(rest[i])
		}
		part, partBytes = part[:0], 0
		clear(wasDone)
		return err
	}
	err := r.saved.eachSaved(func(c savedChange) error {
		_, isSkipped := r.saved.skipped[string(c.Key)]
		if isSkipped || !slices.Contains(of, c.Group) {
			return nil
		}
		part = append(part, c.change())
		partBytes += len(c.Key) + len(c.Value) + c.OldBytes + entryOverheadBytes
		wasDone[string(c.Key)] = string(c.Key) <= string(r.saved.done[c.Group])
		if partBytes < undoPartBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// filter returns the changes of a part that are left.
func (r remaining) filter(
	ctx context.Context, part []Change, wasDone map[string]bool,
) ([]Change, error) {
	var dropped Dropped
	rest, err := r.source.refresh(ctx, part, &dropped)
	if err != nil {
		return nil, err
	}
	if r.saved.Operation == "undo" && !r.saved.IsCheckedForKubernetes {
		if err := r.source.rejectObjects(ctx, rest); err != nil {
			return nil, err
		}
	}
	// A change after the plan's own write is no conflict.
	r.saved.skip(slices.DeleteFunc(dropped.Skipped, func(k Skipped) bool { return wasDone[k.Key] }))
	isUnrecorded := func(key string) bool { return !wasDone[key] }
	if r.saved.isResumed && slices.ContainsFunc(dropped.Unneeded, isUnrecorded) {
		r.saved.Unrecorded = true // the last transaction was applied, but its response was lost
	}
	// A change that was done looks as planned if a restore has taken it back, and is then applied
	// again. But a created key may also have been deleted on purpose, and must then stay deleted.
	return slices.DeleteFunc(rest, func(c Change) bool {
		wasDeleted := wasDone[c.Key] && c.Old == nil && c.From == nil
		if wasDeleted {
			r.saved.skip([]Skipped{{c.Key, ChangedLater}})
		}
		return wasDeleted
	}), nil
}

// Load returns the changes that are left as a plan in memory.
func (s *SavedPlan) Load(ctx context.Context, source Source) (*Plan, error) {
	if err := s.CheckCluster(ctx, source); err != nil {
		return nil, err
	}
	p := &Plan{Revision: s.Revision, SelectsKeys: s.SelectsKeys}
	for _, prefix := range s.Prefixes {
		p.Prefixes = append(p.Prefixes, string(prefix))
	}
	all := []group{growing, shrinking, deleting}
	err := s.Remaining(source).each(ctx, all, func(c Change) error {
		p.Changes = append(p.Changes, c)
		return nil
	})
	p.Skipped = s.Skipped()
	return p, err
}

// IncludeSkipped adds to the result of Load the changes of the keys that other clients have changed
// since. The plan may be the only copy of their values. It does not apply to a rename, whose values
// are outdated once the source key has changed. It returns a *KubernetesError for a Kubernetes
// object, because the other client is then the API server.
func (s *SavedPlan) IncludeSkipped(ctx context.Context, source Source, p *Plan) error {
	var skipped []Change
	var keys []string
	err := s.eachSaved(func(c savedChange) error {
		if reason, ok := s.skipped[string(c.Key)]; ok && reason == ChangedLater && c.From == nil {
			skipped, keys = append(skipped, c.change()), append(keys, string(c.Key))
		}
		return nil
	})
	if err != nil || len(keys) == 0 {
		return err
	}
	kvs, _, err := source.readKeys(ctx, keys, 0)
	if err != nil {
		return err
	}
	current := byKey(kvs)
	var overwrites []Change
	for _, c := range skipped {
		now, planned := current[c.Key], c.result()
		if planned != nil {
			planned.Key = []byte(c.Key)
		}
		if !isSame(now, planned) {
			overwrites = append(overwrites, changeBetween(now, planned))
		}
	}
	if err := source.rejectObjects(ctx, overwrites); err != nil {
		return err
	}
	p.Changes = append(p.Changes, overwrites...)
	slices.SortFunc(p.Changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	p.Skipped = slices.DeleteFunc(p.Skipped, func(k Skipped) bool {
		_, isIncluded := slices.BinarySearch(keys, k.Key)
		return isIncluded
	})
	return nil
}
