package store

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// scrubber verifies the files of the current database, and updates its Damage.
type scrubber struct {
	db     *database
	upkeep *upkeep
}

// Scrub reads the files of the database from the disk and verifies their checksums. It reads files
// instead of keys, because an iterator skips the blocks of deleted ranges, which a compaction may
// still read. Corruption is returned as ErrDamaged and appears in Damage, but has no other effect.
// pace is as in disk.UncachedReader.
func (s *scrubber) Scrub(pace func(bytes int) error) error {
	r := &disk.UncachedReader{FS: s.db.opts.FS, Pace: pace}
	found, err := s.checkTables(func(path string) error { return verifyTable(r, path) })
	if err != nil {
		return err
	}
	// CURRENT and the manifest can be replaced during a check, so only a repeated failure counts.
	err = s.scrubPointers(r)
	if err != nil {
		err = s.scrubPointers(r)
	}
	if err != nil {
		return s.scrubFailed(found, err)
	}
	found.scrubbed.Store(nil)      // a compaction may have dropped a corrupt table
	s.upkeep.triggerMetadataCopy() // rewriting it is simpler than verifying it
	return nil
}

// ScrubClosed is like Store.Scrub for a database that is not open. It changes no file.
func ScrubClosed(opts Options, pace func(bytes int) error) error {
	opts = opts.withDefaults()
	p, err := opts.readPointer(currentFile)
	if err != nil {
		return err
	}
	if err := opts.checkLastRecord(p.name); err != nil {
		return err
	}
	db, err := opts.openReadOnly()
	if err != nil {
		return err
	}
	sstables, listErr := tablesOf(opts, db, p.name)
	closeErr := db.Close()
	if err := errors.Join(listErr, closeErr); err != nil {
		return err
	}
	return verifyTables(&disk.UncachedReader{FS: opts.FS, Pace: pace}, sstables)
}

// CheckFiles is like Scrub, but only checks that neither a table nor CURRENT is missing. It
// ignores other errors, which prove no loss. Scrub reads the same files, and reports them.
func (s *scrubber) CheckFiles() error {
	found, err := s.checkTables(func(path string) error {
		_, statErr := disk.Rereading(s.db.opts.FS).Stat(path)
		if diskerr.IsLost(statErr) {
			return corruptFile(path, statErr)
		}
		return nil
	})
	if err != nil {
		return err
	}
	_, err = s.db.opts.readPointer(currentFile)
	isMissing := isDamage(err) && errors.Is(err, fs.ErrNotExist)
	if isMissing {
		return s.scrubFailed(found, err)
	}
	return nil
}

// checkTables calls check for each table. It holds no reference meanwhile, and ignores the tables
// that have become obsolete. It returns the record of their database's corruption.
func (s *scrubber) checkTables(check func(path string) error) (*damage, error) {
	found, paths, err := s.liveTables()
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		checkErr := check(path)
		if checkErr == nil {
			continue
		}
		_, live, listErr := s.liveTables()
		if listErr != nil {
			return nil, listErr
		}
		// A compaction may have deleted the table since it was listed, which looks like a loss.
		isObsolete := isDamage(checkErr) && !slices.Contains(live, path)
		if !isObsolete {
			return nil, s.scrubFailed(found, checkErr)
		}
	}
	return found, nil
}

// liveTables returns the damage and the paths of the tables of the current database.
func (s *scrubber) liveTables() (*damage, []string, error) {
	g, err := s.db.acquireOpen()
	if err != nil {
		return nil, nil, err
	}
	defer s.db.release(g)
	sstables, err := tablesOf(s.db.opts, g.db, g.name)
	paths := make([]string, len(sstables))
	for i, t := range sstables {
		paths[i] = t.path
	}
	return g.damage, paths, err
}

// scrubPointers verifies CURRENT and Pebble's manifest.
func (s *scrubber) scrubPointers(r *disk.UncachedReader) error {
	g, err := s.db.acquireOpen()
	if err != nil {
		return err
	}
	defer s.db.release(g)
	if _, err := s.db.opts.readPointer(currentFile); err != nil {
		return err
	}
	// Metrics waits for a write to the manifest that is in progress.
	awaitWrites := func() { pebbledb.Unwrap(g.db).Metrics() }
	current, err := s.db.opts.verifyManifest(r, g.name, awaitWrites)
	if err != nil {
		return err
	}
	// No write is in progress, so only the end that Open found can be a torn write.
	if !current.isIntact() && current != g.monitor.manifest {
		return current.corrupt()
	}
	return nil
}

// scrubFailed returns err, and records it if it is corruption.
func (s *scrubber) scrubFailed(found *damage, err error) error {
	if !isDamage(err) {
		return err
	}
	earlier := found.scrubbed.Swap(&err)
	if earlier == nil && s.db.opts.OnDamage != nil {
		s.db.opts.OnDamage()
	}
	return err
}
