package logical

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

// Tenant lists the clusters that have served the same clients, the latest first. Each in-place
// restore adds one, with a new Raft group and archive. The archives, the revisions and the revoked
// access of all of them belong to the tenant, whichever of them is restored next.
type Tenant []*Entry

// origin identifies the tenant for life. It is the ID of its first cluster.
func (e *Entry) origin() uint64 { return cmp.Or(e.Origin, e.ID) }

// hasServed reports whether the cluster has ever admitted clients.
func (e *Entry) hasServed() bool { return e.Phase != creating && !e.isRolledBack() }

// TenantIn returns the tenant of e, as far as entries has it.
func (e *Entry) TenantIn(entries []*Entry) Tenant {
	t := slices.DeleteFunc(slices.Clone(entries), func(other *Entry) bool {
		return other.ID != e.ID && (other.origin() != e.origin() || !other.hasServed())
	})
	// Each restore begins above all earlier ones, but an undelete can return to one of those.
	rank := map[bool]int{true: -1}
	slices.SortStableFunc(t, func(a, b *Entry) int {
		return cmp.Or(rank[a.Active()]-rank[b.Active()],
			cmp.Compare(b.FirstRevision, a.FirstRevision))
	})
	return t
}

// RevisionFloor returns the highest revision that the catalog has recorded for the tenant.
func (t Tenant) RevisionFloor() (floor int64) {
	for _, e := range t {
		floor = max(floor, e.FirstRevision, e.LastRevision)
	}
	return floor
}

// aheadOf returns a cluster that has served higher revisions than e, or nil. By releasing a
// cluster's names, an operator declares that its clients are gone.
func (t Tenant) aheadOf(e *Entry) *Entry {
	for _, other := range t {
		if !other.Released && other.FirstRevision > max(e.FirstRevision, e.LastRevision) {
			return other
		}
	}
	return nil
}

// AddEvidence makes a job that restores source consider the archive of the tenant's latest cluster.
// source is nil for a snapshot.
func (t Tenant) AddEvidence(
	ctx context.Context, j *restore.Job, source *Entry, root archive.Store,
) {
	if source == nil || t[0].ID != source.ID {
		latest := &restore.Archive{Store: t[0].Archive(root)}
		extent, _ := latest.Describe(ctx) // the job warns of an unreadable archive
		j.Highest.Raise(extent.Highest)
		j.Archived, j.Later = extent.Highest.Revision, append(j.Later, latest)
	}
}

// sourceOf returns the latest cluster whose archive has a point, or else the latest of all. If an
// archive is unreadable, it returns that cluster, whose restore then reports the error.
func (t Tenant) sourceOf(ctx context.Context, root archive.Store, p archive.Point) *Entry {
	for i := 0; i < len(t) && len(t) > 1 && p != (archive.Point{}); i++ {
		_, err := (&restore.Archive{Store: t[i].Archive(root), Point: p}).Describe(ctx)
		if !errors.Is(err, archive.ErrNoSuchState) || errors.Is(err, archive.ErrAmbiguousTime) {
			return t[i]
		}
	}
	return t[0]
}

// Restrict returns e, an earlier state of the tenant, without the certificates that have been shut
// out since. others are the entries next to which it returns. warning is "" if there are none.
func (t Tenant) Restrict(e *Entry, others []*Entry) (next *Entry, warning string) {
	names := t[0].ClientNames
	if !e.admitsMoreThan(t[0]) {
		return e, ""
	}
	for _, other := range others {
		if other.live() && other.origin() != e.origin() {
			names = without(names, other.ClientNames...)
		}
	}
	if len(names) == 0 {
		return e, fmt.Sprintf("its later client names %q belong to another cluster, so revoked "+
			"certificates work again: run \"kvorum cluster update %s --client-name NAME\"",
			t[0].ClientNames, e.Name)
	}
	next = new(*e)
	former := union(t[0].FormerClientNames, e.ClientNames)
	next.ClientNames, next.FormerClientNames = names, without(former, names...)
	return next, fmt.Sprintf("it keeps its later client names %q, so that revoked certificates "+
		"stay rejected", names)
}
