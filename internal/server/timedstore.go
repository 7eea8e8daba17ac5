package server

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// DefaultWarnApply is the default threshold for logging a slow apply.
const DefaultWarnApply = 100 * time.Millisecond

// timedStore wraps the store to measure flushes and incoming snapshots.
type timedStore struct {
	*store.Store
	server *Server
	member atomic.Pointer[replica.Member] // nil until the replica is open
}

// Flush makes the database durable.
func (t *timedStore) Flush() error {
	defer t.took(FlushState, time.Now())
	return t.Store.Flush()
}

// Stage receives a snapshot.
func (t *timedStore) Stage(pos group.Position, from io.Reader) error {
	counts, began := &t.server.counts, time.Now()
	leader := group.MemberID(0)
	if m := t.member.Load(); m != nil {
		leader = m.Leadership().Leader
	}
	counts.receiving.Store(uint64(leader))
	t.server.cfg.Logger.Info("receiving database snapshot", "from", leader.String(),
		"index", pos.Index)
	err := t.Store.Stage(pos, from)
	counts.receiving.Store(0)
	t.took(ReceiveState, began)
	t.server.observer().StateReceived(leader, time.Since(began), err)
	return err
}

// Install replaces the database with the staged snapshot.
func (t *timedStore) Install(pos group.Position) error {
	t.server.counts.installing.Store(true)
	defer t.server.counts.installing.Store(false)
	defer t.took(InstallState, time.Now())
	return t.Store.Install(pos)
}

func (t *timedStore) took(w Work, began time.Time) {
	t.server.observer().Took(w, time.Since(began))
}
