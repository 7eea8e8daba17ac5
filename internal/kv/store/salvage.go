package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// A salvage is the last resort when no member and no backup has an intact copy. It has three steps:
//
//  1. Salvage copies each readable block of each table, and notes the key ranges of the others.
//  2. The caller applies the entries that the Raft log still has, which may overwrite lost values.
//  3. SalvageResult.Finish deletes the keys whose values are still lost.
//
// An outdated value must never silently take the place of a lost one.

// wholeDatabase is a gap that includes every Pebble key of a database.
var wholeDatabase = mvcc.Gap{Last: []byte{0xff}}

// SalvageResult describes what a salvage could not read.
type SalvageResult struct {
	// Files lists the corrupt or missing files.
	Files []string
	// Lost lists the keys whose current values are unreadable. Finish deletes them.
	Lost []string
	// Uncertain is the last revision at which an unknown key may have changed, or 0. Doubtful lists
	// the keys that have not been written since, and may therefore be outdated or deleted.
	Uncertain int64
	Doubtful  []string
	// OldMetadata is set if metadata may be outdated, and leases may be missing. OldPosition is
	// set if that includes the position, so that no entries may be applied.
	OldMetadata, OldPosition bool

	// LaterAuth is set by Finish if it took the users and roles from the copy of the metadata.
	// CopyErr is set if that copy is unreadable.
	LaterAuth bool
	CopyErr   error

	filler []byte // the value of the lost keys until Finish
	// copied has the records of the copy of the metadata, unless CopyErr is set.
	copied map[string][]byte
}

// Salvage creates a database in to.Dir from the readable blocks of the one in the directory from,
// which it does not change. The result has no history. The caller must open it, may apply the
// entries after its position, and must then call Finish. progress may be nil.
func Salvage(
	ctx context.Context, from string, to Options, progress func(doneBytes, allBytes int64),
) (*SalvageResult, error) {
	to = to.withDefaults()
	s, err := newSalvager(from, to)
	if err != nil {
		return nil, err
	}
	sstables, err := s.listTables()
	if err != nil {
		return nil, err
	}
	if err := to.makeDir(); err != nil {
		return nil, err
	}
	db, err := to.createPebble(dbName(1))
	if err != nil {
		return nil, err
	}
	s.to = Import{db: db, batch: db.NewBatch()}
	err = s.readAll(ctx, sstables, progress)
	if err == nil {
		err = s.write()
	}
	batchErr := s.to.batch.Close()
	closeErr := db.Close()
	err = errors.Join(err, batchErr, closeErr)
	if err == nil {
		err = to.syncDir()
	}
	if err != nil {
		return nil, fmt.Errorf("failed to salvage %s: %w", s.source.join(s.name), err)
	}
	return &s.SalvageResult, to.writePointer(currentFile, pointer{name: dbName(1)})
}

// salvager merges the tables itself, because a Pebble iterator cannot skip a corrupt block.
type salvager struct {
	SalvageResult
	source Options
	name   string // of the source database
	to     Import

	// A revision is written only once, so it is copied as soon as it is read. All other writes must
	// be made in their original order, and therefore wait until every table has been read.
	deletions []tableWrite          // of revisions and of ranges
	others    map[string]tableWrite // the newest write of each key that is not a revision

	gaps         []mvcc.Gap    // the unreadable ranges of all tables
	metadataGaps []sstableInfo // those that may hold metadata; keys is the gap
	unlisted     bool          // the manifest is corrupt, so obsolete tables are read too
}

// newSalvager prepares the salvage of the directory from, and reads its copy of the metadata.
func newSalvager(from string, to Options) (*salvager, error) {
	source := to
	source.Dir = from
	source.FS = disk.Rereading(to.FS) // a transient read error must not cost a block
	source.salvaging = true
	s := &salvager{source: source.asReadOnly(), others: make(map[string]tableWrite)}
	name, err := s.source.currentName()
	if err != nil {
		return nil, err
	}
	s.name = name
	s.filler = []byte(rand.Text()) // random, so that no key has this value already
	s.copied = make(map[string][]byte)
	s.CopyErr = s.source.readMetadataCopy(s.name, func(key, value []byte) error {
		s.copied[string(key)] = bytes.Clone(value)
		return nil
	})
	return s, nil
}

// listTables returns the tables in the manifest or, if that is corrupt, those in the directory.
func (s *salvager) listTables() (sstables []sstableInfo, err error) {
	monitor := newReadOnlyMonitor()
	db, err := s.source.openPebble(s.name, openExisting, monitor)
	if isDamage(err) {
		return s.listDirectory(monitor.manifest)
	}
	if err != nil {
		return nil, err
	}
	// Unlike tablesOf, this also lists a table whose file is missing.
	for _, level := range pebbledb.Unwrap(db).DebugCurrentVersion().Levels {
		for t := range level.All() {
			sstables = append(sstables, tableOf(s.source, s.name, t.TableInfo()))
		}
	}
	if err := db.Close(); err != nil {
		return nil, err
	}
	// The last record may be corrupt instead of torn, and list the newest tables.
	if !monitor.manifest.isIntact() {
		return s.listDirectory(monitor.manifest)
	}
	return sstables, nil
}

// listDirectory returns all table files, in place of the list in a corrupt manifest.
func (s *salvager) listDirectory(corrupt manifest) (sstables []sstableInfo, err error) {
	s.unlisted = true
	s.Files = []string{corrupt.path}
	dir := s.source.join(s.name)
	names, err := s.source.FS.List(dir)
	if diskerr.IsTemporary(err) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("there is no database to salvage: %w: restore a backup", err)
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if isTableFile(name) {
			// Without the manifest, an unreadable table may have held anything.
			path := s.source.FS.PathJoin(dir, name)
			t := sstableInfo{path: path, keys: wholeDatabase, newest: math.MaxUint64}
			sstables = append(sstables, t)
		}
	}
	return sstables, nil
}

// readAll reads the tables, and reports the progress after each.
func (s *salvager) readAll(
	ctx context.Context, sstables []sstableInfo, progress func(doneBytes, allBytes int64),
) error {
	var doneBytes, allBytes int64
	for _, t := range sstables {
		allBytes += s.sizeOf(t)
	}
	for _, t := range sstables {
		if err := s.read(t); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		doneBytes += s.sizeOf(t)
		if progress != nil {
			progress(doneBytes, allBytes)
		}
	}
	return nil
}

// sizeOf returns the size of a table, or 0 if that is unknown. It is used only for the progress.
func (s *salvager) sizeOf(t sstableInfo) int64 {
	if info, err := s.source.FS.Stat(t.path); err == nil {
		return info.Size()
	}
	return 0
}

// read collects the readable writes of a table, and its gaps.
func (s *salvager) read(t sstableInfo) error {
	gaps, err := salvageTable(s.source.FS, t, s.collect)
	for _, gap := range gaps {
		if gap.Touches(metadataPrefix[0]) {
			unreadable := sstableInfo{path: t.path, keys: gap, newest: t.newest}
			s.metadataGaps = append(s.metadataGaps, unreadable)
		}
	}
	if len(gaps) > 0 {
		s.gaps = append(s.gaps, gaps...)
		s.Files = append(s.Files, t.path)
	}
	return err
}

// collect copies a write to the new database, or keeps it until all tables are read.
func (s *salvager) collect(w tableWrite) error {
	deletesRange := w.end != nil
	isRevision := mvcc.IsRecord(w.key)
	switch {
	case deletesRange || (isRevision && w.deleted):
		w.key = bytes.Clone(w.key)
		w.value = nil
		s.deletions = append(s.deletions, w)
	case isRevision:
		return s.add(w)
	case mvcc.IsDiskIndex(w.key):
		// The index may list lost revisions, and is rebuilt from the remaining ones.
		return nil
	case w.seq >= s.others[string(w.key)].seq:
		w.key = bytes.Clone(w.key)
		w.value = bytes.Clone(w.value)
		s.others[string(w.key)] = w
	}
	return nil
}

// add adds a write to the batch, and commits the batch if it is full.
func (s *salvager) add(w tableWrite) error {
	if err := w.addTo(s.to.batch); err != nil {
		return err
	}
	return s.to.commit(importBatchBytes)
}

// write completes the new database.
func (s *salvager) write() error {
	writes := slices.AppendSeq(s.deletions, maps.Values(s.others))
	slices.SortFunc(writes, func(a, b tableWrite) int { return cmp.Compare(a.seq, b.seq) })
	for _, w := range writes {
		if err := s.add(w); err != nil {
			return err
		}
	}
	if err := s.completeMetadata(); err != nil {
		return err
	}
	if err := s.to.commit(0); err != nil { // whatever the size of the batch
		return err
	}
	// Without a manifest, an obsolete table can prevail, because Pebble resets the sequence numbers
	// in the bottom level. It is also unknown whether the newest revisions are complete.
	s.OldMetadata = s.OldMetadata || s.unlisted
	if s.OldMetadata {
		// Every revision counts as possibly missing.
		from, _ := mvcc.RecordsUpTo(0)
		s.gaps = append(s.gaps, mvcc.Gap{First: from, Last: wholeDatabase.Last})
	}
	keys, err := mvcc.Salvage(s.to.db, s.gaps, s.filler)
	if err != nil {
		return err
	}
	s.Lost = keys.Lost
	s.Uncertain = keys.LastUncertainRevision
	return s.to.db.Flush()
}

// mayBeOutdated reports whether an unreadable block may have a newer write of a metadata record.
func (s *salvager) mayBeOutdated(key string) bool {
	if s.OldPosition {
		return true // all metadata must then come from the copy, so that it is from one entry
	}
	return slices.ContainsFunc(s.metadataGaps, func(t sstableInfo) bool {
		inGap := string(t.keys.First) <= key && key <= string(t.keys.Last)
		mayBeNewer := t.newest >= s.others[key].seq
		return inGap && mayBeNewer
	})
}

// completeMetadata replaces doubtful metadata with its copy. A missing record could otherwise
// disable authentication, or bring back a deleted user.
func (s *salvager) completeMetadata() error {
	pos, posErr := group.DecodePosition(s.others[metaPosition].value)
	s.OldMetadata = posErr != nil || len(s.metadataGaps) > 0
	if !s.OldMetadata {
		return nil
	}
	if s.CopyErr != nil {
		return fmt.Errorf("the users and settings are unreadable, and so is their copy: %w: "+
			"restore a backup", s.CopyErr)
	}
	copied, err := group.DecodePosition(s.copied[metaPosition])
	if err != nil {
		return err
	}
	// The member table may come from the copy, and must match the position's configuration.
	hasOtherMembers := copied.ConfigIndex != pos.ConfigIndex
	s.OldPosition = posErr != nil || s.mayBeOutdated(metaPosition) || hasOtherMembers
	// A doubtful record that the copy lacks has been deleted. The copy has no leases.
	for key := range s.others {
		isCopied := strings.HasPrefix(key, metadataPrefix) &&
			!strings.HasPrefix(key, lease.RecordPrefix)
		if isCopied && s.mayBeOutdated(key) {
			if err := s.to.batch.Delete([]byte(key)); err != nil {
				return err
			}
		}
	}
	for key, value := range s.copied {
		if s.mayBeOutdated(key) {
			if err := s.to.batch.Set([]byte(key), value); err != nil {
				return err
			}
		}
	}
	return nil
}
