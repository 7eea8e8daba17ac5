package store

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// A member that cannot open its database still needs its peers' addresses to vote, and its users to
// reject clients. Each database therefore has a copy of its metadata, without the leases, in the
// format of a snapshot stream. The copy is written in the background after the members, the users
// or a setting have changed, so it resembles the metadata of a lagging member.

// metadataFile is the name of the copy, in the directory of its database.
const metadataFile = "METADATA"

func (o Options) metadataPath(name string) string {
	return o.FS.PathJoin(o.join(name), metadataFile)
}

// triggerMetadataCopy wakes upkeep.run, if the store can make use of a copy.
func (u *upkeep) triggerMetadataCopy() {
	if u.db.opts.OnCorruptOpen != nil {
		wait.Signal(u.metadataChanged)
	}
}

// CopyMetadata writes the copy of the metadata. Only a deterministic store needs the call.
func (u *upkeep) CopyMetadata() (err error) {
	u.copyingMetadata.Lock()
	defer u.copyingMetadata.Unlock()
	g, err := u.db.acquireOpen()
	if err != nil {
		return err
	}
	defer u.db.endRead(g, &err) // records corruption, and releases g
	return u.copyMetadata(g)
}

// copyMetadata replaces the copy of g's metadata. One iterator reads all of it, so it is from one
// batch.
func (u *upkeep) copyMetadata(g *generation) error {
	it, err := g.db.NewIter(withPrefix(metadataPrefix))
	if err != nil {
		return err
	}
	var content bytes.Buffer
	// The copy is small, and does not need the buffer for a full chunk.
	w := &streamWriter{to: &content, chunk: make([]byte, lengthBytes)}
	w.header(group.Position{}, 0) // the position is among the records
	for ok := it.First(); ok; {
		// There can be millions of leases, and a placeholder needs none.
		if bytes.HasPrefix(it.Key(), []byte(lease.RecordPrefix)) {
			ok = it.SeekGE(withPrefix(lease.RecordPrefix).Upper)
			continue
		}
		w.record(it.Key(), it.Value())
		ok = it.Next()
	}
	if err := it.Close(); err != nil {
		return err
	}
	w.end()
	return disk.Replace(u.db.opts.FS, u.db.opts.metadataPath(g.name), &content)
}

// readMetadataCopy calls visit for each record in the copy of the named database's metadata.
func (o Options) readMetadataCopy(name string, visit func(key, value []byte) error) error {
	f, err := o.FS.Open(o.metadataPath(name))
	if err != nil {
		return err
	}
	defer f.Close()
	r := &streamReader{from: bufio.NewReader(f)}
	if _, _, err := r.header(); err != nil {
		return err
	}
	return r.eachRecord(visit)
}

// ReadAuthCopy returns the users and roles in the copy of a database's metadata, which includes
// changes that have not been flushed. The database may be open.
func ReadAuthCopy(opts Options) (auth.Table, error) {
	name, err := opts.currentName()
	if err != nil {
		return auth.Table{}, err
	}
	state, err := auth.Load(func(visit func(key, value []byte) error) error {
		return opts.readMetadataCopy(name, func(key, value []byte) error {
			if !bytes.HasPrefix(key, []byte(auth.RecordPrefix)) {
				return nil
			}
			return visit(key, value)
		})
	})
	if err != nil {
		return auth.Table{}, err
	}
	return state.Table(), nil
}

// loadMetadataCopy creates the named database in memory, and returns its options. The database
// holds the copy of the metadata, or is empty if the copy is unreadable.
func (o Options) loadMetadataCopy(name string) (memory Options, err error) {
	memory = Options{FS: vfs.NewMem(), Deterministic: true, Fatal: o.Fatal}.withDefaults()
	db, err := memory.createPebble(name)
	if err != nil {
		return memory, err
	}
	fillErr := o.fillFromCopy(db, name)
	return memory, errors.Join(fillErr, db.Close())
}

// fillFromCopy writes the copy of the named database's metadata to db, and flushes it. If the copy
// is unreadable, it writes an initial database without members instead.
func (o Options) fillFromCopy(db pebbledb.DB, name string) error {
	b := db.NewBatch()
	defer b.Close()
	if err := o.readMetadataCopy(name, b.Set); err != nil {
		o.Logger.Warn("failed to read the copy of the database's metadata", "error", err)
		// b is not committed, because a part of the users could be mistaken for all of them.
		return flushInitial(db, group.Position{}, nil)
	}
	if err := b.Commit(); err != nil {
		return err
	}
	return db.Flush()
}

// openPlaceholder returns a failed generation that stands in for a database that cannot be opened.
func (d *database) openPlaceholder(cause error) (*generation, group.Position, error) {
	name, err := d.opts.currentName()
	if err != nil {
		return nil, group.Position{}, fmt.Errorf("%w: %w", cause, err)
	}
	memory, err := d.opts.loadMetadataCopy(name)
	if err != nil {
		return nil, group.Position{}, fmt.Errorf("%w: %w", cause, err)
	}
	memory.placeholder = true
	noKeys := new(mvcc.Collector)
	g, pos, err := d.openGeneration(memory, name, noKeys)
	if err != nil {
		return nil, pos, err
	}
	g.placeholder = true
	// The failure keeps the empty database from being served, or from applying entries.
	g.damage.read.Store(&cause)
	g.damage.failure.Store(&cause)
	return g, pos, nil
}
