package store

import (
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// committedBatch describes the state after a batch.
type committedBatch struct {
	pos           group.Position
	hash          uint64 // the rolling hash at pos
	revision      int64  // the latest revision at pos
	recorded      bool   // the events were recorded
	tablesChanged bool   // the batch has written a field of tables
}

// publish makes the rest of a committed batch visible, and notifies the observers. The keys, the
// leases and the users are visible already.
func (s *Store) publish(g *generation, a *applier, b *committedBatch) {
	tokenChanges := a.auth.TokenChanges()
	// A changed permission affects no token, but the observer must check the open streams again.
	accessChanged := len(tokenChanges) > 0 || a.auth.Changed()
	if s.tokens != nil && accessChanged {
		s.tokens.Apply(tokenChanges)
	}
	if s.observer != nil {
		s.observer.Applied(b.revision, a.Events(), b.recorded)
	}
	g.quotas.publish()
	// The checkpoints precede the tables, whose hashReset allows them to be compared. A hash from
	// before the reset would look like a divergence.
	if a.hashReset.changed {
		g.checkpoints.reset()
	}
	g.checkpoints.add(a.passed, Checkpoint{b.pos.Index, b.hash}, b.revision)
	// A rejected configuration change writes no table, but still moves the index.
	configIndexMoved := a.members.setConfigIndex(b.pos.ConfigIndex)
	if b.tablesChanged || configIndexMoved {
		g.published.Store(a.forPublishing())
		s.announceTables(g, &a.tables)
	}
	if b.tablesChanged || a.auth.Changed() {
		s.upkeep.triggerMetadataCopy()
	}
	if len(a.rejected) > 0 {
		s.rejections.add(a.rejected)
	}

	// The position is last, so that a reader that has waited for an index finds all of its effects.
	s.position.Store(new(b.pos))

	wait.Signal(s.upkeep.written)
	s.stager.dropRecords(b.pos.Index)
	// A deterministic store has no goroutine that would continue an earlier pruning.
	if a.compacted || s.opts.Deterministic {
		s.pruner.trigger(g)
	}
	s.indexer.trigger(g)
}

// announceTables acts on the tables that a batch has changed, once they are published.
func (s *Store) announceTables(g *generation, t *tables) {
	if t.version.changed {
		g.upgradeFormat(s.opts)
	}
	if t.level.changed {
		s.publishLevel(g)
	}
	if t.members.changed && s.memberObserver != nil {
		s.memberObserver(t.members.load())
	}
	if t.catalog.changed {
		s.opts.CatalogChanged()
	}
}
