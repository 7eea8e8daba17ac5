package logical

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// An in-place restore is a creation from an archive that takes over the settings of a cluster. That
// cluster serves clients until its backup has been read, and is then deleted as usual.

// origin returns the ID that a cluster had before its first in-place restore.
func (e *Entry) origin() uint64 { return cmp.Or(e.Origin, e.ID) }

// inherit derives the draft, and completes the request.
func (c *creation) inherit(ctx context.Context) error {
	req, from := c.req, c.req.Restore
	if proto.Size(req.Settings) != 0 {
		return invalid("an in-place restore keeps the cluster's settings: omit them")
	}
	if err := c.root.Load().Local.Barrier(ctx); err != nil {
		return err
	}
	if err := c.requireSettingsLevel("an in-place restore"); err != nil {
		return err
	}
	c.follow()
	v := c.view.Load()
	source, err := v.find(from.Cluster, active)
	if err != nil {
		if source, err = v.findArchived(from.Cluster); err != nil {
			return err
		}
	}
	// The source may be a predecessor of the running cluster, from before an earlier restore. Any
	// other cluster of that name may belong to another tenant.
	old := source
	running, _ := v.find(source.Name, active)
	if running != nil && running.origin() == source.origin() {
		old, c.replaced = running, running
	}
	latest := from.Revision == 0 && from.UnixNanos == 0
	if source == c.replaced && latest {
		return invalid("logical cluster %s is running: specify --at or --revision", old.Name)
	}
	req.Settings, from.Cluster = old.settings(), fmt.Sprintf("%x", source.ID)
	if req.Replicas == 0 && len(req.Machines) == 0 {
		if req.Replicas = uint32(len(old.Machines)); !old.Placed {
			req.Machines = old.Machines
		}
	}
	e, err := newEntry(req.Settings)
	if err != nil {
		return err
	}
	e.Origin = source.origin()
	e.FormerServerNames, e.FormerClientNames = old.FormerServerNames, old.FormerClientNames
	// Authentication may have been enabled after the point in time. Only a running cluster can
	// report that it was not.
	mayBeClosed := !latest
	if c.replaced != nil {
		mayBeClosed = !isOpen(old, c.survey(ctx, statusQuery{Cluster: old.ID}, nil))
	}
	e.MustBeClosed = mayBeClosed && len(e.ClientNames) == 0 && req.RootPassword == ""
	c.draft = e
	return nil
}

// whyClosed returns the reason for the draft's MustBeClosed, with a remedy.
func (c *creation) whyClosed() string {
	if c.req.Restore.GetInPlace() {
		return "authentication was disabled at that point in time, so any client could read the " +
			"restored data: specify --root-password"
	}
	return message(errOpen)
}

// withoutReplaced returns the view in which the new cluster will be placed.
func (c *creation) withoutReplaced(v *view) *view {
	if c.replaced == nil {
		return v
	}
	entries := maps.Clone(v.entries)
	delete(entries, c.replaced.ID)
	return newView(entries, v.drained)
}

// deleteReplaced deletes the running cluster, if there is one and its successor can be placed.
func (c *creation) deleteReplaced(ctx context.Context) error {
	if c.replaced == nil {
		return nil
	}
	_, err := c.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		old := v.entries[c.replaced.ID]
		if old.Phase != active || !proto.Equal(old.settings(), c.replaced.settings()) {
			return nil, rejected("another command has updated or deleted logical cluster %s "+
				"during the restore: check its status, and retry", old.Name)
		}
		if _, err := c.place(ctx, c.withoutReplaced(v)); err != nil {
			return nil, err
		}
		c.replaced = c.deletion(ctx, old, 0)
		return c.replaced, nil
	})
	return err
}

// reinstate undoes deleteReplaced after a failure, unless the successor is being created.
func (c *creation) reinstate(failure *error) {
	if *failure == nil || c.replaced == nil || c.replaced.Phase != deleted {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, createTimeout)
	defer cancel()
	reinstated, err := c.change(ctx, func(v *view) (*Entry, error) {
		old := v.entries[c.replaced.ID]
		if !old.KeepUntil.Equal(c.replaced.KeepUntil) || v.checkFree(old) != nil {
			return nil, nil
		}
		return old.in(active), nil
	})
	if err != nil {
		*failure = status.Errorf(status.Code(*failure), "%s; if the cluster is now deleted, run "+
			"\"kvorum cluster undelete %x\"", message(*failure), c.replaced.ID)
	} else if reinstated != nil {
		c.await(ctx, reinstated, spreadTimeout, hasSpread)
	}
}
