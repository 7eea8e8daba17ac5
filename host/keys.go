package host

import (
	"iter"
	"time"

	"github.com/kvorum/kvorum/host/internal/storage"
)

// Reader reads the keys of an on-disk state. It is valid only inside the function that received it,
// and is not safe for concurrent use. After a disk error the affected keys appear to be missing,
// and the error is reported by the code that provided the Reader, such as Disk.View.
type Reader struct{ keys *storage.Reader }

// Get returns the value of key, or nil if the key does not exist.
func (r *Reader) Get(key []byte) []byte { return r.keys.Get(key) }

// Scan yields the keys in [from, to) and their values in ascending order. A nil from or to leaves
// that end unbounded. The caller may retain the keys and values.
func (r *Reader) Scan(from, to []byte) iter.Seq2[[]byte, []byte] { return r.keys.Scan(from, to) }

// ScanBack is like Scan, in descending order.
func (r *Reader) ScanBack(from, to []byte) iter.Seq2[[]byte, []byte] {
	return r.keys.ScanBack(from, to)
}

// LastEvent returns the sequence number of the latest event that the keys reflect, or 0. To follow
// their changes, pass it to Member.Subscribe.
func (r *Reader) LastEvent() uint64 { return r.keys.LastEvent() }

// Batch holds the reads and writes of one command. Its writes are applied atomically and are
// visible to its own reads. All members must make the same writes, in any order; see ErrDiverged.
type Batch struct {
	Reader
	batch *storage.Batch
}

// Index returns the index of the Raft entry that holds the command. Concurrent commands can share
// an index; see Indexed.
func (b *Batch) Index() Index { return b.batch.Info.Index }

// Time returns the command's replicated timestamp; see CommandInfo.
func (b *Batch) Time() time.Time { return b.batch.Info.Time }

// Version returns the group's application version at this command; see Versioned.
func (b *Batch) Version() uint64 { return b.batch.Info.Version }

// Schedule sets a timer that applies command at the given time; see CommandInfo.Schedule.
func (b *Batch) Schedule(name string, at time.Time, command []byte) error {
	return b.batch.Info.Effects.Schedule(name, at, command)
}

// Cancel removes the pending timer with the given name, if there is one.
func (b *Batch) Cancel(name string) { b.batch.Info.Effects.Cancel(name) }

// Publish passes an event to the subscribers; see CommandInfo.Publish.
func (b *Batch) Publish(event []byte) { b.batch.Info.Effects.Publish(event) }

// Set sets the value of a key.
func (b *Batch) Set(key, value []byte) { b.batch.Set(key, value) }

// Delete deletes a key if it exists.
func (b *Batch) Delete(key []byte) { b.batch.Delete(key) }

// DeleteRange deletes the keys in [from, to), with the same bounds as Scan.
func (b *Batch) DeleteRange(from, to []byte) { b.batch.DeleteRange(from, to) }
