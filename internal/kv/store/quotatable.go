package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/wire"
)

const (
	// metaQuota is a key prefix, followed by the prefix of a quota. The value is five varints: the
	// ID, the two limits, and the number and size of the keys. A sixth holds Quota.initialBytes,
	// unless that is 0. The usage is stored because counting it would visit every key.
	metaQuota = "mquota/"
	// MaxQuotas limits the number of prefix quotas.
	MaxQuotas = 1024
	// maxRecountedKeys limits the cost of quotaTable.assertUsage.
	maxRecountedKeys = 1000
)

// Quota is a limit on the keys under a prefix, together with their usage.
type Quota struct {
	// ID identifies the quota where its prefix must not be shown.
	ID     int64
	Prefix string
	// MaxKeys and MaxBytes are the limits; 0 means no limit.
	MaxKeys, MaxBytes int64
	mvcc.Usage
	// Rejected counts the writes that this member has rejected because of the quota, since it
	// started or installed a snapshot. It is not replicated.
	Rejected uint64
	// RejectedGrowth is the growth of the last write that the quota rejected, or zero if a write
	// has increased the usage since. It is not replicated.
	RejectedGrowth mvcc.Usage
	// initialBytes is the size of the keys when the limits were set, if it was above MaxBytes. It
	// is 0 before level.QuotaDeletion.
	initialBytes int64
}

// Rejecting reports whether the last write that would have increased the usage was rejected, and
// still does not fit.
func (q *Quota) Rejecting() bool { return q.ExceededBy(q.RejectedGrowth) != nil }

func (q *Quota) key() []byte { return []byte(metaQuota + q.Prefix) }

func (q *Quota) encode() (b []byte) {
	for _, n := range [...]int64{q.ID, q.MaxKeys, q.MaxBytes, q.Keys, q.Bytes} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	if q.initialBytes > 0 {
		b = binary.AppendUvarint(b, uint64(q.initialBytes))
	}
	return b
}

func decodeQuota(key, value []byte) (Quota, error) {
	d := wire.Decoder{Rest: value}
	q := Quota{Prefix: string(key[len(metaQuota):])}
	for _, field := range [...]*int64{&q.ID, &q.MaxKeys, &q.MaxBytes, &q.Keys, &q.Bytes} {
		*field = int64(d.Uint())
	}
	if len(d.Rest) > 0 {
		q.initialBytes = int64(d.Uint())
	}
	isNegative := min(q.ID, q.MaxKeys, q.MaxBytes, q.Keys, q.Bytes, q.initialBytes) < 0
	if !d.Done() || isNegative || len(q.Prefix) > keyspace.MaxQuotaPrefixBytes {
		return Quota{}, fmt.Errorf("%w: invalid record %.80q", ErrDamaged, key)
	}
	return q, nil
}

// quotaRow is a quota in a quotaTable.
type quotaRow struct {
	Quota
	parent  *quotaRow // the quota with the longest proper prefix of Prefix, or nil
	isDirty bool      // the row is in quotaTable.dirty
	// growth is the sum of the changes that the current command would make; see addGrowth.
	growth mvcc.Usage
	// deletionBytes is the part of growth.Bytes that prepares deletions; see preparesDeletion.
	deletionBytes int64
	isChecked     bool // the row is in quotaTable.checked

	published Quota // as of the last batch; guarded by quotaTable.mu
}

// quotaTable holds the prefix quotas of an open database. Only the apply goroutine may use it,
// except for list.
//
// Invariant: between two commands, the Usage of each row is that of the keys with its prefix.
type quotaTable struct {
	rows     []*quotaRow // sorted by prefix; replaced as a whole when a row is added or removed
	dirty    []*quotaRow // changed by the current batch
	checked  []*quotaRow // affected by the current command
	reshaped bool        // rows was replaced by the current batch

	mu        sync.Mutex
	published []*quotaRow // rows as of the last batch
}

func readQuotas(db pebbledb.Reader) (*quotaTable, error) {
	it, err := db.NewIter(withPrefix(metaQuota))
	if err != nil {
		return nil, err
	}
	var rows []*quotaRow
	for ok := it.First(); ok; ok = it.Next() {
		if len(rows) == MaxQuotas {
			tooMany := fmt.Errorf("%w: there are more than %d quotas", ErrDamaged, MaxQuotas)
			return nil, errors.Join(tooMany, it.Close())
		}
		value, readErr := it.ValueAndErr()
		q, decodeErr := decodeQuota(it.Key(), value)
		if readErr != nil || decodeErr != nil {
			return nil, errors.Join(readErr, decodeErr, it.Close())
		}
		rows = append(rows, &quotaRow{Quota: q, published: q})
	}
	if err := it.Close(); err != nil {
		return nil, fmt.Errorf("failed to read the quotas: %w", err)
	}
	t := new(quotaTable)
	t.setRows(rows)
	t.publish()
	return t, nil
}

// setRows replaces the rows, which must be sorted, and links each to its parent. The parent is the
// previous row or one of its ancestors, for the reason that innermost gives.
func (t *quotaTable) setRows(rows []*quotaRow) {
	var previous *quotaRow
	for _, row := range rows {
		if assert.Enabled() && previous != nil {
			assert.That(previous.Prefix < row.Prefix, "the quotas ascend, but %q follows %q",
				row.Prefix, previous.Prefix)
		}
		row.parent = previous.covering(row.Prefix)
		previous = row
	}
	t.rows = rows
	t.reshaped = true
}

// covering returns the first of r and its ancestors whose prefix covers key, or nil. r may be nil.
func (r *quotaRow) covering(key string) *quotaRow {
	for r != nil && !strings.HasPrefix(key, r.Prefix) {
		r = r.parent
	}
	return r
}

func (t *quotaTable) search(prefix string) (i int, found bool) {
	return slices.BinarySearchFunc(t.rows, prefix, func(r *quotaRow, prefix string) int {
		return strings.Compare(r.Prefix, prefix)
	})
}

// innermost returns the quota with the longest prefix of key, or nil. Its ancestors are the other
// quotas that cover key. Every string between a prefix and a key that has it also has that prefix,
// so the result is the last row that sorts before key, or an ancestor of that row.
func (t *quotaTable) innermost(key string) *quotaRow {
	i, found := t.search(key)
	switch {
	case found:
		return t.rows[i]
	case i > 0:
		return t.rows[i-1].covering(key)
	}
	return nil
}

// add records a change of a key. It is an mvcc.Writer's UsageChanged.
func (t *quotaTable) add(key string, change mvcc.Usage) {
	if change == (mvcc.Usage{}) {
		return
	}
	for row := t.innermost(key); row != nil; row = row.parent {
		row.Usage = row.Usage.Add(change)
		t.markDirty(row)
	}
}

func (t *quotaTable) markDirty(row *quotaRow) {
	if !row.isDirty {
		row.isDirty = true
		t.dirty = append(t.dirty, row)
	}
}

// assertUsage recounts the keys of the rows that the batch has changed. The usage is otherwise
// only adjusted, so an error would persist.
func (t *quotaTable) assertUsage(w *mvcc.Writer) {
	for _, row := range t.dirty {
		if row.Keys > maxRecountedKeys {
			continue
		}
		counted := w.Usage(keyspace.PrefixRange(row.Prefix))
		if w.Err() != nil {
			return // a failed read leaves the count incomplete, and fails the batch
		}
		assert.That(row.Usage == counted,
			"the usage %+v of prefix %q is that of its keys, %+v", row.Usage, row.Prefix, counted)
	}
}

// write adds the changed rows to the batch.
func (t *quotaTable) write(b pebbledb.Batch) error {
	for _, row := range t.dirty {
		if err := b.Set(row.key(), row.encode()); err != nil {
			return err
		}
	}
	return nil
}

// publish makes the changes of a batch visible to list.
func (t *quotaTable) publish() {
	if len(t.dirty) == 0 && !t.reshaped {
		return // most batches need no lock
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, row := range t.dirty {
		row.published = row.Quota
		row.isDirty = false
	}
	t.published = t.rows
	t.dirty = t.dirty[:0]
	t.reshaped = false
}

// list returns the quotas, sorted by prefix. It is safe for concurrent use.
func (t *quotaTable) list() (all []Quota) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, row := range t.published {
		all = append(all, row.published)
	}
	return all
}

// Quotas returns the prefix quotas as of this member's applied index, sorted by prefix.
func (r *metadataReader) Quotas() []Quota {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.quotas.list()
}
