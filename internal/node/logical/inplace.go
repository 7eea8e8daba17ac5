package logical

import (
	"context"

	"google.golang.org/protobuf/proto"
)

// An in-place restore is a creation from an archive that takes over the settings of a cluster. That
// cluster serves clients until the new one is ready; see creationStep.

// inherit derives the draft, and completes the request.
func (c *creation) inherit(ctx context.Context) error {
	req, from := c.req, c.req.Restore
	if proto.Size(req.Settings) != 0 {
		return invalid("an in-place restore keeps the cluster's settings: omit them")
	}
	if err := c.root.Local.Barrier(ctx); err != nil {
		return err
	}
	if err := c.roster.requireSettingsLevel("an in-place restore"); err != nil {
		return err
	}
	c.catalog.follow()
	v := c.catalog.view()
	source, err := c.findSource(ctx, v)
	if err != nil {
		return err
	}
	old := source.TenantIn(v.sorted)[0]
	latest := from.Revision == 0 && from.UnixNanos == 0
	if source.Active() && latest {
		return invalid("logical cluster %s is running: specify --at or --rev", old.Name)
	}
	req.Settings, from.Cluster = old.settings(), source.hexID()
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
	if old.Active() {
		e.Replaces = old.ID
		mayBeClosed = !isOpen(old, c.roster.survey(ctx, statusQuery{Cluster: old.ID}, nil))
	}
	e.MustBeClosed = mayBeClosed && len(e.ClientNames) == 0 && req.RootPassword == ""
	c.draft = e
	return nil
}

// whyClosed returns the reason for MustBeClosed, with a remedy.
func (e *Entry) whyClosed() string {
	if e.Origin != 0 {
		return "authentication was disabled at that point in time, so any client could read the " +
			"restored data: specify --root-password"
	}
	return message(errOpen)
}
