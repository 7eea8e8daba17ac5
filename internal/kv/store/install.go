package store

import (
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
)

// Install implements group.StateMachine.
func (s *Store) Install(pos group.Position) error {
	s.staging.Lock()
	defer s.staging.Unlock()
	staged, err := s.stager.takeStaged(pos)
	if err != nil {
		return err
	}
	if err := s.replace(staged, nil); err != nil {
		return err
	}
	// The Raft log has already recorded the snapshot. STAGED is therefore removed last, so that
	// after a crash either it or CURRENT names the new database.
	return s.opts.files().Unstage()
}

// Repair implements core.Repairable.
func (s *Store) Repair(pos group.Position, catchUp func(group.StateMachine) error) error {
	s.staging.Lock()
	defer s.staging.Unlock()
	staged, err := s.stager.takeStaged(pos)
	if err != nil {
		return err
	}
	// Unlike in Install, STAGED is removed first. catchUp moves the database beyond pos, and after
	// a crash it must not be installed as the snapshot at pos.
	if err := s.opts.files().Unstage(); err != nil {
		return err
	}
	return s.replace(staged, catchUp)
}

// replace makes the staged database the current one. catchUp is nil except in a repair.
func (s *Store) replace(staged stagedDatabase, catchUp func(group.StateMachine) error) error {
	old := s.current // only the holder of s.staging changes it
	// Retiring old deletes its directory. A placeholder's name is only a guess if CURRENT is lost.
	sharesDirectory := staged.name == old.name && !old.placeholder
	if sharesDirectory {
		return assert.Failed("the staged database %s is not the current one", staged.name)
	}
	// The marker precedes the switch, because the next start deletes an old database without one.
	if err := s.markIfCorrupt(old); err != nil {
		return err
	}
	next, err := s.switchTo(staged, catchUp)
	if err != nil {
		return err
	}
	if s.tokens != nil {
		s.tokens.DropAll()
	}
	if s.observer != nil {
		s.observer.Installed(next.state.Revision())
	}
	if s.memberObserver != nil {
		s.memberObserver(next.tables().members.load())
	}
	s.opts.CatalogChanged()
	if s.tolerates(next.damage.load().Err) {
		// OnDamage was called when the corruption was found, but Damage then still described the
		// old database.
		s.opts.OnDamage()
	}
	old.retired.Store(true)
	s.release(old)
	// The sender may not have finished pruning, and a snapshot has no disk index.
	s.pruner.trigger(next)
	s.indexer.trigger(next)
	return nil
}

// switchTo opens the staged database and directs all later calls to it.
func (s *Store) switchTo(
	staged stagedDatabase, catchUp func(group.StateMachine) error,
) (*generation, error) {
	opts := s.opts
	opts.IndexBuildBytes = s.stager.buildBytes()
	next, pos, err := s.openGeneration(opts, staged.name, staged.keys)
	if err != nil {
		return nil, err
	}
	isRepair := catchUp != nil
	if pos.Index != staged.index { // staging has checked this, so a difference is a bug
		s.release(next)
		return nil, assert.Failed("%s is at the staged index %d, not at %d", staged.name,
			staged.index, pos.Index)
	}
	if isRepair {
		pos, err = s.catchUpUnobserved(next, pos, catchUp)
		if err != nil {
			next.retired.Store(true) // it is no longer staged, so the next repair needs a new one
			s.release(next)
			return nil, err
		}
	}
	if s.opts.OnCorruptOpen != nil {
		// The new database must have its copy before a restart can depend on it.
		if err := s.upkeep.copyMetadata(next); err != nil {
			next.retired.Store(isRepair) // a restart still needs the database of an Install
			s.release(next)
			return nil, err
		}
	}
	// Once CURRENT is replaced, a restart opens the new database.
	if err := s.opts.writePointer(currentFile, pointer{name: staged.name}); err != nil {
		if isRepair {
			// CURRENT may name either database, so the old one must not continue. After Install,
			// the error itself stops the member.
			s.opts.Fatal(err)
		}
		s.release(next)
		return nil, err
	}
	s.rejections.skipThrough(pos.Index)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setCurrent(next, pos)
	return next, nil
}

// catchUpUnobserved lets catchUp apply entries to g, which is at pos, and returns the new position.
func (s *Store) catchUpUnobserved(
	g *generation, pos group.Position, catchUp func(group.StateMachine) error,
) (group.Position, error) {
	hidden := s.unobserved(g, pos)
	if err := catchUp(hidden); err != nil {
		return group.Position{}, err
	}
	// The flush precedes the switch, because DurableIndex must not decrease, and the old database
	// may be durable beyond the snapshot.
	if err := hidden.Flush(); err != nil {
		return group.Position{}, err
	}
	return hidden.Position(), nil
}

// unobserved returns a Store that applies entries to g without notifying the observers of s, which
// have seen those entries already. The result must not be closed.
func (s *Store) unobserved(g *generation, pos group.Position) *Store {
	opts := s.opts
	opts.CatalogChanged = func() {}
	opts.Now = nil // the entries are not counted or logged as slow again
	hidden := newStore(opts)
	hidden.setCurrent(g, pos)
	return hidden
}
