package logical

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/storage/restore"
)

// findLaterAccess gives the import of a snapshot the copies that may have later users and roles.
// id is that of the snapshot's cluster, or 0 if it is unknown.
func (c *creation) findLaterAccess(ctx context.Context, job *restore.Job, id uint64) error {
	if err := c.root.Local.Barrier(ctx); err != nil {
		return err
	}
	c.catalog.follow()
	v := c.catalog.view()
	var tenant Tenant
	if source := v.entries[id]; source != nil {
		tenant = source.TenantIn(v.sorted)
	}
	for _, e := range v.sorted {
		// The catalog does not record whether a cluster of the same name was an earlier import.
		isOwn := slices.Contains(tenant, e)
		if !isOwn && (e.Name != c.draft.Name || !e.hasServed()) {
			continue
		}
		copies, err := c.copiesOf(ctx, e)
		if err != nil {
			return err
		}
		if len(copies) == 0 && isOwn && e == tenant[0] && e.Phase != purged && !job.ReviveAccess {
			job.Review = func(l *restore.Loaded) error { return checkNoUsers(l, e) }
		}
		for _, evidence := range copies {
			if !isOwn {
				evidence = restore.Candidate{Evidence: evidence}
			}
			job.Later = append(job.Later, evidence)
		}
	}
	return nil
}

// copiesOf returns the copies of a cluster's users and roles that this machine can read.
func (c *creation) copiesOf(ctx context.Context, e *Entry) (all []restore.Evidence, _ error) {
	if store := c.resources.archiveOf(e); store != nil {
		if e.live() {
			c.roster.awaitArchive(ctx, e)
		}
		all = append(all, &restore.Archive{Store: store})
	}
	dir, err := c.files.memberDir(e)
	if dir != "" {
		revision := max(e.FirstRevision, e.LastRevision)
		all = append(all, restore.MetadataCopy{Path: dir, Revision: revision})
	}
	return all, err
}

// checkNoUsers rejects a snapshot with users, whose latest state is in a cluster that this machine
// cannot read. Most clusters without users have never had authentication.
func checkNoUsers(l *restore.Loaded, latest *Entry) error {
	if len(l.Store.Auth().Users()) == 0 {
		return nil
	}
	return fmt.Errorf("this machine has no copy of the latest users and roles of logical cluster "+
		"%s, so revoked access could work again: use one of the machines %s as the endpoint, or "+
		"pass --revive-revoked-access", latest.Name, strings.Join(latest.Machines, ", "))
}
