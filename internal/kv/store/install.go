package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica/group"
)

// A corrupt database is never deleted. Before it is replaced, it gets a corruptMarker with the
// error. When it is no longer in use, keptPrefix is added to its name.
const (
	corruptMarker = "CORRUPT"
	keptPrefix    = "corrupt-"
)

// Install implements group.StateMachine.
func (s *Store) Install(pos group.Position) error {
	s.staging.Lock()
	defer s.staging.Unlock()
	name, keys, err := s.takeStaged(pos)
	if err != nil {
		return err
	}
	if err := s.replace(name, keys, nil); err != nil {
		return err
	}
	return s.opts.files().Unstage()
}

// Repair implements core.Repairable.
func (s *Store) Repair(pos group.Position, catchUp func(group.StateMachine) error) error {
	s.staging.Lock()
	defer s.staging.Unlock()
	name, keys, err := s.takeStaged(pos)
	if err != nil {
		return err
	}
	if err := s.opts.files().Unstage(); err != nil { // the database does not stay at pos
		return err
	}
	return s.replace(name, keys, catchUp)
}

// takeStaged returns the database that is staged at pos, and its records if they are in memory.
func (s *Store) takeStaged(pos group.Position) (name string, keys *mvcc.Collector, err error) {
	p, err := s.opts.readStaged()
	switch {
	case err != nil:
		return "", nil, err
	case p.name == "":
		return "", nil, fmt.Errorf("%w %d of term %d", group.ErrNotStaged, pos.Index, pos.Term)
	case p.index != pos.Index || p.term != pos.Term:
		return "", nil, fmt.Errorf(
			"%w %d of term %d: the staged snapshot is at index %d of term %d",
			group.ErrNotStaged, pos.Index, pos.Term, p.index, p.term)
	}
	if last := s.staged.Swap(nil); last != nil && last.name == p.name {
		keys = last.keys
	}
	return p.name, keys, nil
}

// replace makes the named database the current one. catchUp is nil except in a repair.
func (s *Store) replace(
	name string, keys *mvcc.Collector, catchUp func(group.StateMachine) error,
) error {
	old := s.current // only the holder of s.staging changes it
	if err := s.markIfCorrupt(old); err != nil {
		return err
	}
	replaced := s.unloadIndex(keys)
	next, err := s.switchTo(name, keys, catchUp)
	if replaced != nil {
		// Without its index, the old database cannot apply entries.
		if close(replaced); err != nil && catchUp != nil {
			err = s.checkApply(old, asDamage(err))
		} else if err != nil {
			s.opts.Fatal(err)
		}
	}
	if err != nil {
		return err
	}
	if s.tokens != nil {
		s.tokens.DropAll()
	}
	if s.observer != nil {
		s.observer.Installed(next.state.Revision())
	}
	if s.opts.Members != nil {
		s.opts.Members(next.members.load())
	}
	s.opts.CatalogChanged()
	old.retired.Store(true)
	s.release(old)
	s.triggerPrune(next)
	s.triggerSummary(next)
	return nil
}

// switchTo opens the named database and directs all later calls to it.
func (s *Store) switchTo(
	name string, keys *mvcc.Collector, catchUp func(group.StateMachine) error,
) (*generation, error) {
	next, pos, err := s.openGeneration(s.opts, name, keys)
	if err != nil {
		return nil, err
	}
	if catchUp != nil {
		hidden := s.unobserved(next, pos)
		err = errors.Join(catchUp(hidden), hidden.Flush())
		pos = hidden.Position()
	}
	if err == nil && s.opts.OnCorruptOpen != nil {
		err = s.copyMetadata(next)
	}
	if err == nil {
		// Once CURRENT is replaced, a restart opens the new database.
		err = s.opts.writePointer(currentFile, pointer{name: name})
		if err != nil && catchUp != nil {
			s.opts.Fatal(err) // CURRENT may name either, so the old one must not continue
		}
	}
	if err != nil {
		s.release(next)
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setCurrent(next, pos)
	return next, nil
}

func (s *Store) setCurrent(g *generation, pos group.Position) {
	s.current = g
	s.level.Store(g.level.load())
	s.position.Store(&pos)
	s.damage.Store(g.damage)
}

// unobserved returns a Store that applies entries to g without notifying anyone. The observers of s
// have seen those entries already. The result must not be closed.
func (s *Store) unobserved(g *generation, pos group.Position) *Store {
	hidden := &Store{opts: s.opts, reader: command.NewReader()}
	o := &hidden.opts
	o.Leases, o.Members, o.Now, o.CatalogChanged = nil, nil, nil, func() {}
	hidden.setCurrent(g, pos)
	return hidden
}

func (s *Store) markIfCorrupt(g *generation) error {
	cause := g.damage.load().Err
	if cause == nil || g.damage.transient.Load() {
		return nil
	}
	path := s.opts.FS.PathJoin(s.opts.join(g.name), corruptMarker)
	err := durable.Replace(s.opts.FS, path, strings.NewReader(cause.Error()+"\n"))
	if errors.Is(err, fs.ErrNotExist) { // there is nothing to keep
		return nil
	}
	return err
}

// discard deletes a database that is not in use, or renames it if it is corrupt.
func (o Options) discard(name string) error {
	corrupt, err := durable.Exists(o.FS, o.FS.PathJoin(o.join(name), corruptMarker))
	switch {
	case err != nil:
		return err
	case corrupt:
		return durable.Rename(o.FS, o.join(name), o.join(keptPrefix+name))
	}
	return o.FS.RemoveAll(o.join(name))
}

// KeptDatabases returns the paths of the corrupt databases that have been replaced.
func (s *Store) KeptDatabases() (paths []string, err error) {
	names, err := s.opts.FS.List(s.opts.Dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if strings.HasPrefix(name, keptPrefix) {
			paths = append(paths, s.opts.join(name))
		}
	}
	return paths, err
}
