package lease

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// MaxTTL is the maximum TTL of a lease in seconds, as in etcd.
const MaxTTL = 9_000_000_000

// Errors for rejected lease requests.
var (
	// ErrExists is returned for a grant whose ID is already in use.
	ErrExists = errors.New("lease already exists")
	// ErrNotFound is returned for a lease that does not exist.
	ErrNotFound = errors.New("lease not found")
	// ErrTTLTooLarge is returned for a grant whose TTL exceeds MaxTTL.
	ErrTTLTooLarge = errors.New("too large lease TTL")
)

// ErrMalformed is wrapped by errors for records that this package could not have written.
var ErrMalformed = errors.New("malformed lease record")

// ID identifies a lease. Zero means no lease.
type ID int64

// Lease is the replicated data of a lease, without its keys.
type Lease struct {
	ID ID
	// TTL is the granted TTL in seconds.
	TTL int64
	// Remaining is the remaining TTL in seconds at the last checkpoint, or 0 if there has been no
	// checkpoint since the last keep-alive.
	Remaining int64
	// GrantIndex is the index of the entry that granted the lease, which distinguishes leases with
	// the same ID. It is 0 for a lease that was imported or granted below level.GrantIndex. Compare
	// it only for equality, because a restored cluster starts a new Raft log.
	GrantIndex uint64
}

// Left returns the minimum number of seconds that a new leader must allow the lease.
func (l Lease) Left() int64 {
	if l.Remaining > 0 {
		return l.Remaining
	}
	return l.TTL
}

// Observer is notified of lease changes, in order, on the goroutine that makes them. Its methods
// must return quickly.
type Observer interface {
	// Granted is called when a lease is granted.
	Granted(Lease)
	// Revoked is called when a lease is revoked or has expired.
	Revoked(ID)
}

// Table holds all leases and the keys attached to them.
type Table struct {
	mu   sync.RWMutex
	rows map[ID]*row
	// attachedBytes is the result of AttachedBytes.
	attachedBytes atomic.Int64
}

type row struct {
	Lease
	keys map[string]struct{} // nil until a key is attached
	// Every key is in [first, last]. Detaching a key does not narrow that span.
	first, last string
	keyBytes    int64 // the total length of the keys
}

// NewTable returns an empty table.
func NewTable() *Table { return &Table{rows: make(map[ID]*row)} }

// Get returns a lease, and whether it exists.
func (t *Table) Get(id ID) (Lease, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if r := t.rows[id]; r != nil {
		return r.Lease, true
	}
	return Lease{}, false
}

// Keys returns the keys attached to a lease, sorted.
func (t *Table) Keys(id ID) []string {
	keys := t.Attached(id)
	slices.Sort(keys) // outside the lock, because sorting takes ten times as long as copying
	return keys
}

// Attached returns the keys attached to a lease, in no particular order.
func (t *Table) Attached(id ID) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	r := t.rows[id]
	if r == nil {
		return nil
	}
	keys := make([]string, 0, len(r.keys))
	for key := range r.keys {
		keys = append(keys, key)
	}
	return keys
}

// Span returns two keys between which, inclusively, all keys of a lease lie.
func (t *Table) Span(id ID) (first, last string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if r := t.rows[id]; r != nil {
		return r.first, r.last
	}
	return "", ""
}

// KeyCount returns the number of keys attached to a lease.
func (t *Table) KeyCount(id ID) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if r := t.rows[id]; r != nil {
		return len(r.keys)
	}
	return 0
}

// Size returns the number and the total length of the keys attached to a lease.
func (t *Table) Size(id ID) (keys, keyBytes int64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if r := t.rows[id]; r != nil {
		return int64(len(r.keys)), r.keyBytes
	}
	return 0, 0
}

// List returns all leases, sorted by ID.
func (t *Table) List() []Lease {
	t.mu.RLock()
	list := make([]Lease, 0, len(t.rows))
	for _, r := range t.rows {
		list = append(list, r.Lease)
	}
	t.mu.RUnlock()
	slices.SortFunc(list, func(a, b Lease) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// Len returns the number of leases.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.rows)
}

// Put adds a lease, or updates it and keeps its keys.
func (t *Table) Put(l Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[l.ID]; r != nil {
		r.Lease = l
		return
	}
	t.rows[l.ID] = &row{Lease: l}
}

// Delete removes a lease. Its keys must already have been deleted.
func (t *Table) Delete(id ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[id]; r != nil {
		for key := range r.keys {
			t.attachedBytes.Add(-keyBytes(key))
		}
	}
	delete(t.rows, id)
}

// Move detaches a key from the lease old and attaches it to the lease new. Zero and unknown IDs are
// ignored.
func (t *Table) Move(key string, old, new ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[old]; r != nil {
		delete(r.keys, key)
		r.keyBytes -= int64(len(key))
		t.attachedBytes.Add(-keyBytes(key))
	}
	if r := t.rows[new]; r != nil {
		if r.keys == nil {
			r.keys = make(map[string]struct{})
		}
		if len(r.keys) == 0 {
			r.first, r.last = key, key
		}
		r.first, r.last = min(r.first, key), max(r.last, key)
		r.keys[key] = struct{}{}
		r.keyBytes += int64(len(key))
		t.attachedBytes.Add(keyBytes(key))
	}
}

// keyBytes estimates the memory of a key that is attached to a lease.
func keyBytes(key string) int64 { return int64(len(key)) + 50 }

// AttachedBytes estimates the memory of the keys that are attached to leases.
func (t *Table) AttachedBytes() int64 { return t.attachedBytes.Load() }

// RecordPrefix is the prefix of the Pebble keys of lease records. It is followed by the lease ID as
// 8 big-endian bytes.
const RecordPrefix = "mlease/"

// RecordKey returns the Pebble key of a lease.
func RecordKey(id ID) []byte {
	return binary.BigEndian.AppendUint64([]byte(RecordPrefix), uint64(id))
}

// AppendRecord appends the Pebble value of a lease: the granted TTL, the remaining TTL and, unless
// it is 0, the grant index, as unsigned varints.
func AppendRecord(b []byte, l Lease) []byte {
	b = binary.AppendUvarint(b, uint64(l.TTL))
	b = binary.AppendUvarint(b, uint64(l.Remaining))
	if l.GrantIndex != 0 {
		b = binary.AppendUvarint(b, l.GrantIndex)
	}
	return b
}

// DecodeRecord decodes a lease from its Pebble key and value.
func DecodeRecord(key, value []byte) (Lease, error) {
	malformed := func() (Lease, error) {
		return Lease{}, fmt.Errorf("%w: key %x, value %x", ErrMalformed, key, value)
	}
	if len(key) != len(RecordPrefix)+8 || string(key[:len(RecordPrefix)]) != RecordPrefix {
		return malformed()
	}
	ttl, n := binary.Uvarint(value)
	if n <= 0 {
		return malformed()
	}
	remaining, m := binary.Uvarint(value[n:])
	if m <= 0 || ttl == 0 || ttl > MaxTTL || remaining > ttl {
		return malformed()
	}
	l := Lease{
		ID: ID(binary.BigEndian.Uint64(key[len(RecordPrefix):])), TTL: int64(ttl),
		Remaining: int64(remaining),
	}
	l.GrantIndex, _ = binary.Uvarint(value[n+m:]) // invalid or extra bytes fail the next check
	if l.ID == 0 || string(AppendRecord(nil, l)) != string(value) {
		return malformed()
	}
	return l, nil
}

// Each calls visit for every lease in db, in ascending order of unsigned ID. It stops at the first
// error.
func Each(db pebbledb.Reader, visit func(Lease) error) error {
	upper := []byte(RecordPrefix)
	upper[len(upper)-1]++
	it, err := db.NewIter(pebbledb.Bounds{Lower: []byte(RecordPrefix), Upper: upper})
	if err != nil {
		return fmt.Errorf("failed to read leases: %w", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return errors.Join(fmt.Errorf("failed to read leases: %w", err), it.Close())
		}
		l, err := DecodeRecord(it.Key(), value)
		if err == nil {
			err = visit(l)
		}
		if err != nil {
			return errors.Join(err, it.Close())
		}
	}
	if err := it.Close(); err != nil {
		return fmt.Errorf("failed to read leases: %w", err)
	}
	return nil
}

// Load reads all lease records into a Table. The caller attaches the keys.
func Load(db pebbledb.Reader) (*Table, error) {
	t := NewTable()
	err := Each(db, func(l Lease) error {
		t.rows[l.ID] = &row{Lease: l}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}
