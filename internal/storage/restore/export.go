package restore

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica/group"
)

// SnapshotState adapts an export of the store to the input of an etcd snapshot with the given
// cluster and storage versions. Iterating over its revisions fails once ctx is canceled.
func SnapshotState(
	ctx context.Context, view *store.Export, clusterVersion, storageVersion string,
) etcdsnap.State {
	pos := view.Position()
	st := etcdsnap.State{
		ConsistentIndex: uint64(pos.Index), Term: uint64(pos.Term),
		ConfState: etcdsnap.ConfState{
			Voters: MemberNumbers(pos.Config.Voters), Learners: MemberNumbers(pos.Config.Learners),
			VotersOutgoing: MemberNumbers(pos.Config.VotersOutgoing),
			LearnersNext:   MemberNumbers(pos.Config.LearnersNext), AutoLeave: pos.Config.AutoLeave,
		},
		StorageVersion: storageVersion, ClusterVersion: clusterVersion,
	}
	for _, m := range view.Members() {
		st.Members = append(st.Members, etcdsnap.Member{
			ID: uint64(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			IsLearner: m.IsManualLearner(),
		})
	}
	st.Alarms = view.Alarms()
	users := view.Auth().Table()
	st.Auth = &etcdsnap.Auth{
		Enabled: users.Enabled, Revision: users.Revision, Users: users.Users, Roles: users.Roles,
	}
	st.Compacted, st.Pruned = view.Compacted()
	st.Revisions = revisionsOf(ctx, view.Changes)
	st.RevisionSizes = revisionsOf(ctx, view.ChangeSizes)
	st.Features = featuresOf(view)
	st.Attributions = func(visit func(etcdsnap.Attribution) error) error {
		return view.Attributions(func(rev mvcc.Revision, source []byte) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return visit(etcdsnap.Attribution{Main: rev.Main, Sub: int64(rev.Sub), Source: source})
		})
	}
	st.Leases = func(visit func(etcdsnap.Lease) error) error {
		return view.Leases(func(l lease.Lease) error {
			return visit(etcdsnap.Lease{ID: int64(l.ID), TTL: l.TTL, RemainingTTL: l.Remaining})
		})
	}
	return st
}

// revisionsOf converts an iterator over the store's changes to one over etcd's revisions.
func revisionsOf(
	ctx context.Context, changes func(func(mvcc.Change) error) error,
) func(func(etcdsnap.Revision) error) error {
	return func(visit func(etcdsnap.Revision) error) error {
		return changes(func(c mvcc.Change) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return visit(etcdsnap.Revision{
				Main: c.Main, Sub: int64(c.Sub), Tombstone: c.Tombstone, KV: c.KV,
			})
		})
	}
}

// MemberNumbers converts member IDs to the type that etcd's formats use.
func MemberNumbers(ids []group.MemberID) []uint64 {
	var out []uint64
	for _, id := range ids {
		out = append(out, uint64(id))
	}
	return out
}

// featuresOf returns the state of an export that etcd has no place for.
func featuresOf(view *store.Export) etcdsnap.Features {
	f := etcdsnap.Features{
		Level: view.FeatureLevel(), Catalog: view.Catalog().Records,
		Autopilot: view.Autopilot().HasRun(), Revocations: view.Revocations(),
	}
	for _, q := range view.Quotas() {
		f.Quotas = append(f.Quotas, etcdsnap.Quota{
			ID: q.ID, Prefix: []byte(q.Prefix), MaxKeys: q.MaxKeys, MaxBytes: q.MaxBytes,
		})
	}
	return f
}
