package keys

import (
	"cmp"
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
)

// WatchSettings holds the settings of watch streams.
type WatchSettings struct {
	// WatchProgressInterval is the interval of progress notifications for watchers that request
	// them.
	WatchProgressInterval time.Duration
	// NoEarlyProgress turns off the notifications that a watch stream has not requested.
	NoEarlyProgress bool
}

// Watches opens watch streams. Its methods are safe for concurrent use.
type Watches struct {
	Local     *local.Member
	Auth      *request.Guard
	Admission *admission.Cluster
	Store     Store
	// Hub is nil until the store is open.
	Hub      *watch.Hub
	Settings WatchSettings
}

// NewWatch opens a watch stream for the caller in ctx. A watcher is canceled as soon as the caller
// loses permission to read its keys. The stream must be closed.
func (w *Watches) NewWatch(ctx context.Context) *watch.Stream {
	allowed := w.Auth.NewStreamAccess(ctx)
	permit := func(spec watch.Spec) error {
		if w.Local.IsCorrupt(w.Local.ID()) {
			return store.ErrCorrupt // never serve corrupt data (invariant R30)
		}
		if err := w.Store.Failure(); err != nil {
			return err
		}
		key := spec.Key
		if len(key) == 0 {
			key = []byte{0} // an empty key watches "\x00"
		}
		return w.Auth.Audit.AllowRead(ctx, "Watch", key, spec.End, func() error {
			return allowed.Allow(access.MayRead(key, spec.End))
		})
	}
	stream := w.Hub.NewRecheckedStream(permit, allowed.User, func() watch.RangeCheck {
		failure, recheck := w.Store.Failure(), allowed.Rechecker()
		return func(key, end []byte) error {
			return cmp.Or(failure, recheck(access.MayRead(key, end)))
		}
	})
	stream.Slots = w.Admission.Watchers(auth.CallerFrom(ctx).Client)
	return stream
}

// RevisionRead calls watch.Hub.RevisionRead.
func (w *Watches) RevisionRead(connection any, key []byte, revision int64) {
	w.Hub.RevisionRead(connection, key, revision)
}

// WatchProgressInterval returns the interval of progress notifications for watchers that request
// them.
func (w *Watches) WatchProgressInterval() time.Duration { return w.Settings.WatchProgressInterval }

// Recheck cancels the watchers that have lost their permission, or whose database has failed. It
// checks the watchers of the given users, or all if users is nil.
func (w *Watches) Recheck(users map[string]bool) {
	if w.Hub != nil {
		w.Hub.PermissionsChanged(users)
	}
}
