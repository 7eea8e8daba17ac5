package logical

import (
	"context"
	"fmt"
	"slices"
)

// This file executes the decisions of merge.go. A local member whose history a merge may give up is
// contested: it admits no clients until the catalog has decided.

// divergenceOf compares the machine's entry with the catalog's. ahead is set if it is newer.
func (c *catalog) divergenceOf(id uint64) (d divergence, ahead bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stored[id]
	d = divergence{newer: s.Entry, current: c.recorded[id]}
	if s.Entry == nil || (d.current != nil && s.Version <= d.current.Version) {
		return d, false
	}
	if s.Active() && (d.current == nil || !d.current.live()) {
		d.rival, _ = newView(c.recorded, nil).rival(s.Entry)
	}
	d.requested = s.pending && s.recoveredBy == c.roster.root().Local.ID()
	return d, true
}

// restoreEntries writes this machine's newer entries to the catalog.
func (c *catalog) restoreEntries(ctx context.Context, candidates []*Entry) error {
	for _, e := range candidates {
		err := c.changeRecord(ctx, func(*view) (uint64, any, error) {
			// A root that was merely catching up has the entry now, after changeRecord's barrier.
			if _, ahead := c.follow(); !slices.Contains(ahead, e) {
				return 0, nil, nil
			}
			next := c.merge(ctx, e.ID)
			if next == nil {
				return 0, nil, nil
			}
			return e.ID, next, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// merge returns what the catalog should record for a cluster, or nil while that is undecided.
func (c *catalog) merge(ctx context.Context, id uint64) *Entry {
	o := c.observed(nil)
	d, _ := c.divergenceOf(id)
	if !d.isFastForward() {
		o = c.observe(ctx, statusQuery{Cluster: id, Lineage: true})
	}
	outcome := o.decideMerge(d)
	next := d.merged(outcome, o.now)
	if next == nil {
		c.recordHold(d, outcome)
		return nil
	}
	if err := checkMerge(d, outcome, next); err != nil {
		// The other clusters must still be merged, so the error only holds this one.
		c.log.Error("failed to merge the entry of a logical cluster", "error", err)
		c.contested.Store(id, err.Error())
		return nil
	}
	c.log.Warn(mergeMessages[outcome], "cluster", d.newer.Name, "id", d.newer.hexID())
	return next
}

// mergeMessages has the log message of each outcome that changes the catalog.
var mergeMessages = map[mergeOutcome]string{
	adoptNewer: "the catalog is older than this machine's copy; updating it",
	overruleNewer: "giving up a recovery or deletion from another root, because this root has a " +
		"working copy of the logical cluster",
	displaceNewer: "stopping a logical cluster whose name or port belongs to another one; its " +
		"data is kept",
	combineBoth: "keeping the catalog's settings, machines and deletion; repeat any change that " +
		"was made in another root and is still needed",
}

// recordHold publishes the remedy for a merge that may need an operator.
func (c *catalog) recordHold(d divergence, outcome mergeOutcome) {
	id := d.newer.ID
	switch outcome {
	case holdRecovery:
		c.contested.Store(id, "this copy was recovered in another root: start all machines. If "+
			"this remains, stop the machine with the right copy, and recover it there with "+
			"--cluster "+d.newer.Name+" and --from (see \"kvorum recover --help\")")
	case holdDeletion:
		c.contested.Store(id, "another root has deleted the cluster, which may still have a "+
			"quorum: start its machines, or delete it again through another machine")
	case awaitRival:
		if problem, found := c.contested.Load(d.rival.ID); found && problem != "" {
			c.contested.Store(id, fmt.Sprintf("its name or port belongs to logical cluster %x: %s",
				d.rival.ID, problem))
		}
	}
}

// holdContested keeps clients away from the local members that a merge may give up. The root's
// member must have caught up.
func (c *catalog) holdContested(ahead []*Entry) {
	for _, e := range ahead {
		if d, ok := c.divergenceOf(e.ID); ok && (d.endsHistory() || d.rival != nil) {
			c.contested.LoadOrStore(e.ID, "")
		}
	}
}

func (c *catalog) isContested(id uint64) bool {
	_, found := c.contested.Load(id)
	return found
}
