package store

import (
	"errors"
	"fmt"
	"io"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// View implements group.StateMachine.
func (d *database) View() (group.View, error) {
	g, err := d.acquireOpen()
	if err != nil {
		return nil, err
	}
	return d.viewOf(g)
}

// viewOf returns a snapshot of g. It takes over the caller's reference to g.
func (d *database) viewOf(g *generation) (group.View, error) {
	snap := g.db.NewSnapshot()
	// The position is read from the snapshot, because Apply may be between a commit and its
	// publication.
	pos, err := snapshotPosition(snap)
	if err != nil {
		err = errors.Join(err, snap.Close())
		d.endRead(g, &err)
		return nil, err
	}
	return &stateView{db: d, g: g, snap: snap, pos: pos, diskBytes: g.diskBytes()}, nil
}

func snapshotPosition(snap pebbledb.Snapshot) (group.Position, error) {
	value, closer, err := snap.Get([]byte(metaPosition))
	if err != nil {
		return group.Position{}, fmt.Errorf("failed to read the applied index: %w", err)
	}
	defer closer.Close()
	return group.DecodePosition(value)
}

// SnapshotBytes estimates the size of a snapshot stream. It is below SizeBytes if values are stored
// compressed.
func (r *keyReader) SnapshotBytes() int64 {
	size := r.SizeBytes()
	g, err := r.db.acquireDatabase()
	if err != nil {
		return size
	}
	defer r.db.release(g)
	stored, err := g.state.StoredBytes()
	if err != nil {
		return size // the transfer reports the error
	}
	return min(size, stored+int64(pebbledb.Unwrap(g.db).Metrics().MemTable.Size))
}

// stateView implements group.View with a Pebble snapshot.
type stateView struct {
	db   *database
	g    *generation // referenced until Close, so that a snapshot of a peer cannot delete it
	snap pebbledb.Snapshot
	pos  group.Position
	// diskBytes lets the receiver check its free space before the transfer.
	diskBytes uint64
}

func (v *stateView) Position() group.Position { return v.pos }

func (v *stateView) Close() error {
	err := v.snap.Close()
	v.db.release(v.g)
	return err
}

func (v *stateView) check(err error) error { return v.db.checkRead(v.g, err) }

// WriteTo writes the snapshot stream.
func (v *stateView) WriteTo(to io.Writer) (int64, error) {
	w := &streamWriter{to: to}
	w.header(v.pos, v.diskBytes)
	// The disk index belongs to this member. The receiver builds its own.
	from, end := mvcc.DiskIndexRecords()
	for _, keys := range []pebbledb.Bounds{{Upper: from}, {Lower: end}} {
		if err := v.writeRecords(w, keys); err != nil {
			return w.writtenBytes, v.check(err)
		}
	}
	w.end()
	return w.writtenBytes, w.err
}

func (v *stateView) writeRecords(w *streamWriter, keys pebbledb.Bounds) error {
	it, err := v.snap.NewIter(keys)
	if err != nil {
		return err
	}
	for ok := it.First(); ok && w.err == nil; ok = it.Next() {
		value, readErr := it.ValueAndErr()
		if readErr != nil {
			return errors.Join(readErr, it.Close())
		}
		w.record(it.Key(), value)
	}
	return it.Close()
}

// diskBytes estimates the size of the database on disk once it is fully flushed, without the disk
// index, which a snapshot omits. It rounds up to diskSizeUnit, and returns 0 if the size is
// unknown.
func (g *generation) diskBytes() uint64 {
	from, to := mvcc.DiskIndexRecords()
	allBytes, allErr := g.db.DiskBytes(pebbledb.Bounds{Lower: []byte{0}, Upper: []byte{0xff}})
	indexBytes, indexErr := g.db.DiskBytes(pebbledb.Bounds{Lower: from, Upper: to})
	if allErr != nil || indexErr != nil {
		return 0
	}
	// A compaction between the two estimates can make their difference negative.
	sizeBytes := max(allBytes-indexBytes, 0) + g.db.UnflushedBytes()
	// The tables can hold far more than the revisions that remain. The size of those is known only
	// if the key index is loaded.
	if g.state != nil {
		sizeBytes = min(sizeBytes, g.state.LogicalBytes())
	}
	return uint64(roundUp(sizeBytes, diskSizeUnit))
}
