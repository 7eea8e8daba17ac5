package migration

import (
	"errors"
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// progressEvery is the number of changes between progress reports.
const progressEvery = 1024

// Contents counts the contents of a database.
type Contents struct {
	// Changes is the number of retained key revisions.
	Changes              int64
	Leases, Users, Roles int64
}

// fillOptions configures fill. All fields are optional.
type fillOptions struct {
	// progress is called periodically with the number of changes copied.
	progress func(changes int64)
	// sources provides the attribution of the changes.
	sources *attributionCursor
	// dropCheckpoints restores every lease to its full TTL.
	dropCheckpoints bool
}

// fill copies the keys, leases, users and roles of an etcd database into a new store.
func fill(into *store.Import, from *etcdsnap.Reader, opts fillOptions) (Contents, error) {
	var c Contents
	if err := from.CheckContents(); err != nil {
		return c, err
	}
	if err := errors.Join(c.users(into, from), c.leases(into, from, opts)); err != nil {
		return c, err
	}
	return c, from.Revisions(func(r etcdsnap.Revision) error {
		if c.Changes++; opts.progress != nil && c.Changes%progressEvery == 0 {
			opts.progress(c.Changes)
		}
		if len(r.KV.Key) == 0 {
			into.AdvanceRevision(r.Main)
			return nil
		}
		if r.Sub > math.MaxUint32 {
			return fmt.Errorf("revision %d has more than %d changes", r.Main,
				uint32(math.MaxUint32))
		}
		rev := mvcc.Revision{Main: r.Main, Sub: uint32(r.Sub)}
		source, err := opts.sources.of(r)
		if err != nil {
			return err
		}
		return into.Change(mvcc.Change{
			Revision: rev, Tombstone: r.Tombstone, KV: r.KV, Attribution: source,
		})
	})
}

func (c *Contents) leases(into *store.Import, from *etcdsnap.Reader, opts fillOptions) error {
	return from.Leases(func(l etcdsnap.Lease) error {
		c.Leases++
		if opts.dropCheckpoints {
			l.RemainingTTL = 0
		}
		// etcd never stores a larger TTL, and the remaining TTL cannot exceed the granted one.
		ttl := min(l.TTL, lease.MaxTTL)
		return into.Lease(lease.Lease{
			ID: lease.ID(l.ID), TTL: ttl, Remaining: min(l.RemainingTTL, ttl),
		})
	})
}

func (c *Contents) users(into *store.Import, from *etcdsnap.Reader) error {
	a, err := from.Auth()
	if err != nil || a == nil {
		return err
	}
	c.Users, c.Roles = int64(len(a.Users)), int64(len(a.Roles))
	return into.Auth(auth.Table{
		Enabled: a.Enabled, Revision: a.Revision, Users: a.Users, Roles: a.Roles,
	})
}
