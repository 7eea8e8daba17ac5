package migration

import (
	"cmp"
	"errors"
	"fmt"
	"iter"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// An import restores the feature level, the quotas and the attribution from a snapshot that Kvorum
// created. An in-place migration ignores them: etcd did not enforce the quotas, and the level must
// start at 0 like that of any other migrated cluster.

// importQuotas adds quotas to the database that an import has just created.
func importQuotas(s *store.Store, from []etcdsnap.Quota) error {
	if len(from) == 0 {
		return nil
	}
	var quotas []store.Quota
	for _, q := range from {
		quotas = append(quotas, store.Quota{
			ID: q.ID, Prefix: string(q.Prefix), MaxKeys: q.MaxKeys, MaxBytes: q.MaxBytes,
		})
	}
	return s.ImportQuotas(quotas)
}

// attributionCursor reads the attributions of a snapshot in step with its revisions.
type attributionCursor struct {
	next    func() (etcdsnap.Attribution, bool)
	stop    func()
	current etcdsnap.Attribution
	valid   bool
	err     error
}

var errCursorStopped = errors.New("the cursor was stopped")

// newAttributionCursor returns a cursor. The caller must call its stop function.
func newAttributionCursor(from *etcdsnap.Reader) *attributionCursor {
	c := new(attributionCursor)
	c.next, c.stop = iter.Pull(func(yield func(etcdsnap.Attribution) bool) {
		c.err = from.Attributions(func(a etcdsnap.Attribution) error {
			if !yield(a) {
				return errCursorStopped
			}
			return nil
		})
	})
	c.current, c.valid = c.next()
	return c
}

// of returns the attribution of a revision, or nil if it has none or c is nil. Revisions must be
// passed in ascending order. The result is valid until the next call.
func (c *attributionCursor) of(r etcdsnap.Revision) ([]byte, error) {
	if c == nil {
		return nil, nil
	}
	for ; c.valid; c.current, c.valid = c.next() {
		switch cmp.Or(cmp.Compare(c.current.Main, r.Main), cmp.Compare(c.current.Sub, r.Sub)) {
		case 1:
			return nil, nil
		case 0:
			if !attribution.Valid(c.current.Source) {
				return nil, fmt.Errorf("revision %d.%d has a malformed attribution: the snapshot "+
					"is corrupt", r.Main, r.Sub)
			}
			return c.current.Source, nil
		}
	}
	return nil, c.err
}
