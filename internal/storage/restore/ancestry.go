package restore

import (
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

// Candidate is Evidence that may belong to another cluster than the backup, such as data that was
// set aside. Its users and roles count only if it provably continues the backup's cluster.
type Candidate struct{ Evidence }

func (c Candidate) latestAuth(ctx context.Context, opts store.Options) (laterAuth, error) {
	found, err := c.Evidence.latestAuth(ctx, opts)
	found.isCandidate = true
	return found, err
}

// ancestry identifies the cluster of a database. The cluster ID alone does not: clusters with the
// same flags share it, and a restore can change it.
type ancestry struct {
	cluster     uint64 // 0 if it is unknown
	isRehearsal bool
	// randomValues are equal in two databases only if those have a common ancestor.
	randomValues []string
}

// add records the salted password hashes, the disk IDs and the IDs of the logical clusters.
func (a *ancestry) add(t auth.Table, members []store.Member, catalog map[uint64]string) {
	for _, u := range t.Users {
		if len(u.Password) > 0 {
			a.randomValues = append(a.randomValues, string(u.Password))
		}
	}
	for _, m := range members {
		if m.Disk != "" {
			a.randomValues = append(a.randomValues, m.Disk)
		}
	}
	for id := range catalog {
		if id > math.MaxUint32 { // the records that every catalog has use small numbers
			a.randomValues = append(a.randomValues, strconv.FormatUint(id, 16))
		}
	}
}

// ancestry returns that of the backup. Its random values are sorted.
func (l *Loaded) ancestry() ancestry {
	members := l.Store.MemberTable()
	a := ancestry{cluster: l.Cluster, isRehearsal: members.IsRehearsal()}
	a.add(l.Store.Auth().Table(), members.Rows, l.Store.Catalog().Records)
	a.add(l.Outside.Auth, nil, l.Outside.Catalog)
	slices.Sort(a.randomValues)
	return a
}

// classify returns the evidence that continues the cluster of a backup at a revision, and the
// evidence that may do so. It omits that of other clusters.
func (a ancestry) classify(evidence []laterAuth, revision int64) (proven, unproven []laterAuth) {
	var restored []laterAuth
	for _, e := range evidence {
		isRelated := slices.ContainsFunc(e.randomValues, func(value string) bool {
			_, found := slices.BinarySearch(a.randomValues, value)
			return found
		})
		mayBeSame := a.cluster == e.cluster || a.cluster == 0 || e.cluster == 0
		switch {
		case !e.isCandidate:
			proven = append(proven, e)
		case e.isRehearsal && !a.isRehearsal: // the users of a test must not reach production
		case isRelated && mayBeSame:
			proven = append(proven, e)
		case isRelated:
			restored = append(restored, e)
		case mayBeSame, e.reached-revision > restoreplan.RevisionBump/2:
			// Every password may have changed.
			unproven = append(unproven, e)
		}
	}
	// A restored cluster has replaced the original only if it took the original's place. Elsewhere,
	// it can be a clone with its own users, such as a staging cluster.
	if len(proven) == 0 {
		return nil, append(unproven, restored...)
	}
	return append(proven, restored...), unproven
}
