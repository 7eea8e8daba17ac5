package store

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/uncached"
	"github.com/kvorum/kvorum/replica/group"
)

// Recheck ends the Damage if that needs no peer, and otherwise returns an error. There are two
// cases:
//
//   - A read error has passed. A storage array can fail the reads of all members at once, so that
//     no peer has a better copy.
//   - Only the disk index is corrupt. It can be rebuilt from the records.
//
// In the second case, and after a failed Apply, the records are intact but not the key index.
// Recheck then passes a snapshot of the database itself to repair, which must stage it and call
// Repair.
func (s *scrubber) Recheck(repair func(group.Position, io.Reader) error) error {
	g, err := s.db.acquireDatabase()
	if err != nil {
		return err
	}
	d := g.damage
	onlyIndex := s.isInDiskIndex(g, d.load().Err)
	if !onlyIndex {
		if err = s.verifyAgain(g); err != nil {
			s.db.release(g)
			return err
		}
	}
	if !onlyIndex && !g.placeholder && d.halted.Load() == nil {
		d.scrubbed.Store(nil)
		d.read.Store(nil)
		g.monitor.stall.corruption.Store(nil)
		s.db.release(g)
		return nil
	}
	s.db.opts.Logger.Info("rebuilding the key index from a snapshot of this member's database")
	view, err := s.ownView(g)
	if err != nil {
		return err
	}
	pos := view.Position()
	r, w := io.Pipe()
	var writer sync.WaitGroup
	defer d.transient.Store(false)
	defer writer.Wait()
	defer r.Close()
	d.transient.Store(true)
	writer.Go(func() {
		_, err := view.WriteTo(w)
		w.CloseWithError(errors.Join(err, view.Close()))
	})
	return repair(pos, r)
}

// isInDiskIndex reports whether cause is corruption of the disk index, or of a table that holds
// nothing else. Copying the database finds any further corruption.
func (s *scrubber) isInDiskIndex(g *generation, cause error) bool {
	file, named := errors.AsType[*fileError](cause)
	if !named {
		return errors.Is(cause, mvcc.ErrCorruptIndex)
	}
	db := g.db
	if g.placeholder {
		var err error
		if db, err = s.db.opts.openReadOnly(); err != nil {
			return false
		}
		defer db.Close()
	}
	tables, _ := tablesOf(s.db.opts, db, g.name) // never fails
	return slices.ContainsFunc(tables, func(t table) bool {
		return t.path == file.path &&
			mvcc.IsDiskIndex(t.keys.First) && mvcc.IsDiskIndex(t.keys.Last)
	})
}

// verifyAgain returns nil if the damage of g is a read error that no longer occurs. It begins with
// the file that has failed, so that a bad sector does not cost a scrub for each attempt.
func (s *scrubber) verifyAgain(g *generation) error {
	cause := g.damage.load().Err
	isSystemCall := errors.As(cause, new(interface{ Timeout() bool }))
	if !isSystemCall || errors.Is(cause, fs.ErrNotExist) {
		return cause
	}
	file, named := errors.AsType[*fileError](cause)
	if named && strings.HasSuffix(file.path, ".sst") {
		err := verifyTable(&uncached.Reader{FS: s.db.opts.FS}, file.path)
		// A compaction may have rewritten the table since.
		tables, _ := tablesOf(s.db.opts, g.db, g.name) // never fails
		live := slices.ContainsFunc(tables, func(t table) bool { return t.path == file.path })
		if err != nil && (live || g.placeholder) {
			return err
		}
	} else if !g.placeholder {
		return cause // the next scrub checks the other files
	}
	if g.placeholder {
		return ScrubClosed(s.db.opts, nil)
	}
	return nil
}

// ownView is like viewOf, but opens the files that a placeholder stands in for.
func (s *scrubber) ownView(g *generation) (group.View, error) {
	if !g.placeholder {
		return s.db.viewOf(g)
	}
	defer s.db.release(g)
	db, err := s.db.opts.openReadOnly()
	if err != nil {
		return nil, err
	}
	files := &generation{db: db, monitor: new(diskMonitor), damage: g.damage}
	files.refs.Store(1)
	s.db.open.add()
	return s.db.viewOf(files)
}
