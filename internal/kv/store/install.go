package store

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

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
	name, keys, err := s.stager.takeStaged(pos)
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
	name, keys, err := s.stager.takeStaged(pos)
	if err != nil {
		return err
	}
	if err := s.opts.files().Unstage(); err != nil { // the database does not stay at pos
		return err
	}
	return s.replace(name, keys, catchUp)
}

// replace makes the named database the current one. catchUp is nil except in a repair.
func (s *Store) replace(
	name string, keys *mvcc.Collector, catchUp func(group.StateMachine) error,
) error {
	old := s.current // only the holder of s.staging changes it
	if err := s.markIfCorrupt(old); err != nil {
		return err
	}
	next, err := s.switchTo(name, keys, catchUp)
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
		s.opts.Members(next.tables().members.load())
	}
	s.opts.CatalogChanged()
	if s.tolerates(next.damage.load().Err) {
		s.opts.OnDamage() // at the earlier call, Damage still described the old database
	}
	old.retired.Store(true)
	s.release(old)
	s.pruner.trigger(next)
	s.indexer.trigger(next)
	return nil
}

// switchTo opens the named database and directs all later calls to it.
func (s *Store) switchTo(
	name string, keys *mvcc.Collector, catchUp func(group.StateMachine) error,
) (*generation, error) {
	opts := s.opts
	opts.IndexBuildBytes = s.stager.buildBytes()
	next, pos, err := s.openGeneration(opts, name, keys)
	if err != nil {
		return nil, err
	}
	if catchUp != nil {
		hidden := s.unobserved(next, pos)
		err = errors.Join(catchUp(hidden), hidden.Flush())
		pos = hidden.Position()
	}
	if err == nil && s.opts.OnCorruptOpen != nil {
		err = s.upkeep.copyMetadata(next)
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

// unobserved returns a Store that applies entries to g without notifying anyone. The observers of s
// have seen those entries already. The result must not be closed.
func (s *Store) unobserved(g *generation, pos group.Position) *Store {
	hidden := newStore(s.opts)
	o := &hidden.opts
	o.Leases, o.Members, o.Now, o.CatalogChanged = nil, nil, nil, func() {}
	hidden.setCurrent(g, pos)
	return hidden
}

func (d *database) markIfCorrupt(g *generation) error {
	cause := g.damage.load().Err
	if cause == nil || g.damage.transient.Load() {
		return nil
	}
	path := d.opts.FS.PathJoin(d.opts.join(g.name), corruptMarker)
	err := durable.Replace(d.opts.FS, path, strings.NewReader(cause.Error()+"\n"))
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
		return keepCorrupt(o.FS, o.join(name), o.join(keptPrefix+name))
	}
	return o.FS.RemoveAll(o.join(name))
}

// keepCorrupt renames the directory of a corrupt database. overlayfs rejects that with EXDEV for a
// directory of a lower layer, whose files are then moved one at a time.
func keepCorrupt(disk vfs.FS, from, to string) error {
	if err := durable.Rename(disk, from, to); !errors.Is(err, syscall.EXDEV) {
		return err
	}
	names, err := disk.List(from)
	if err := errors.Join(err, durable.MakeDir(disk, to)); err != nil {
		return err
	}
	// The marker moves last, because discard deletes a directory without it.
	names = slices.DeleteFunc(names, func(name string) bool { return name == corruptMarker })
	for _, name := range append(names, corruptMarker) {
		err := durable.Rename(disk, disk.PathJoin(from, name), disk.PathJoin(to, name))
		if err != nil {
			return err
		}
	}
	return disk.Remove(from)
}

// KeptDatabases returns the paths of the corrupt databases that have been replaced.
func (d *database) KeptDatabases() (paths []string, err error) {
	names, err := d.opts.FS.List(d.opts.Dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if strings.HasPrefix(name, keptPrefix) {
			paths = append(paths, d.opts.join(name))
		}
	}
	return paths, err
}
