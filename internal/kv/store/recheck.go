package store

import (
	"errors"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/disk"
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
	// The errors may be about different files, so each is verified and cleared separately.
	records := []*atomic.Pointer[error]{&g.damage.read, &g.damage.halted, &g.damage.scrubbed}
	for _, record := range records {
		cause := record.Load()
		if cause == nil || !isDamage(*cause) { // other errors can halt the background work too
			continue
		}
		chosen, lasting := s.chooseRemedy(g, *cause)
		switch chosen {
		case needsPeer:
			s.db.release(g)
			return lasting
		case rebuildIndex:
			return s.repairFromItself(g, repair)
		case forgetError:
			record.CompareAndSwap(cause, nil) // unless a scrub has recorded a newer error
		}
	}
	// A failed compaction is retried, and records its error again if that has not passed.
	g.monitor.stall.corruption.Store(nil)
	s.db.release(g)
	return nil
}

// remedy is the way to recover from one recorded error.
type remedy int

const (
	needsPeer    remedy = iota // the records are still corrupt or unreadable
	forgetError                // the error has passed, and has left the key index intact
	rebuildIndex               // the key index must be rebuilt from the records
)

// chooseRemedy returns the remedy for cause. The error is set if and only if that is needsPeer.
func (s *scrubber) chooseRemedy(g *generation, cause error) (remedy, error) {
	if s.isInDiskIndex(g, cause) {
		return rebuildIndex, nil
	}
	if err := s.verifyAgain(g, cause); err != nil {
		return needsPeer, err
	}
	// The file is readable again. But a placeholder has no key index, and work that has failed
	// halfway has left the index ahead of the records.
	if g.placeholder || g.damage.halted.Load() != nil {
		return rebuildIndex, nil
	}
	return forgetError, nil
}

// repairFromItself passes a snapshot of g to repair. It takes over the caller's reference to g.
func (s *scrubber) repairFromItself(
	g *generation, repair func(group.Position, io.Reader) error,
) error {
	s.db.opts.Logger.Info("rebuilding the key index from a snapshot of this member's database")
	snapshot, err := s.ownView(g)
	if err != nil {
		return err
	}
	pos := snapshot.Position()
	g.damage.transient.Store(true)
	defer g.damage.transient.Store(false)

	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() {
		_, writeErr := snapshot.WriteTo(w)
		closeErr := snapshot.Close()
		w.CloseWithError(errors.Join(writeErr, closeErr))
	})
	defer writer.Wait()
	defer r.Close() // runs first, and unblocks the writer if repair has returned early
	return repair(pos, r)
}

// isInDiskIndex reports whether cause is corruption of the disk index, or of a table that holds
// nothing else. Copying the database finds any further corruption.
func (s *scrubber) isInDiskIndex(g *generation, cause error) bool {
	if !g.placeholder {
		return s.db.opts.isIndexDamage(g.db, g.name, cause)
	}
	db, err := s.db.opts.openReadOnly()
	if err != nil {
		return false // without the manifest, the table may hold anything
	}
	defer db.Close()
	return s.db.opts.isIndexDamage(db, g.name, cause)
}

// verifyAgain returns nil if cause is a read error that no longer occurs.
func (s *scrubber) verifyAgain(g *generation, cause error) error {
	// Neither a checksum mismatch nor a missing file passes by itself.
	mayHavePassed := isSystemCallError(cause) && !errors.Is(cause, fs.ErrNotExist)
	if !mayHavePassed {
		return cause
	}
	if g.placeholder {
		return s.verifyUnopened(cause)
	}
	path, isTable := failedTable(cause)
	if !isTable {
		return cause // only a scrub verifies the other files
	}
	err := verifyTable(&disk.UncachedReader{FS: s.db.opts.FS}, path)
	if _, live := findTable(s.db.opts, g.db, g.name, path); !live {
		return nil // a compaction has replaced the table
	}
	return err
}

// verifyUnopened verifies all files of a database that Open has failed to load, because Open has
// stopped at the first error.
func (s *scrubber) verifyUnopened(cause error) error {
	// The table that has failed comes first, so that a bad sector does not cost a scrub each time.
	if path, isTable := failedTable(cause); isTable {
		if err := verifyTable(&disk.UncachedReader{FS: s.db.opts.FS}, path); err != nil {
			return err
		}
	}
	return ScrubClosed(s.db.opts, nil)
}

// failedTable returns the path of the table that cause names, if it names one.
func failedTable(cause error) (path string, isTable bool) {
	file, named := errors.AsType[*fileError](cause)
	if !named || !isTableFile(file.path) {
		return "", false
	}
	return file.path, true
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
	// This generation is never current. The view holds its only reference, and closes it.
	files := &generation{db: db, monitor: new(diskMonitor), damage: g.damage}
	files.refs.Store(1)
	s.db.open.add()
	return s.db.viewOf(files)
}
