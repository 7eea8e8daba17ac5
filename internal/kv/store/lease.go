package store

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// leaseWriter updates the in-memory lease table and the stored lease records together.
type leaseWriter struct {
	table    *lease.Table
	writer   *mvcc.Writer
	batch    pebbledb.Batch
	observer lease.Observer // may be nil
}

// newLeaseWriter also connects the table to w, so that each put and delete updates the keys that
// are attached to a lease.
func newLeaseWriter(
	t *lease.Table, w *mvcc.Writer, b pebbledb.Batch, o lease.Observer,
) *leaseWriter {
	w.LeaseChanged = func(key string, from, to int64) { t.Move(key, lease.ID(from), lease.ID(to)) }
	return &leaseWriter{table: t, writer: w, batch: b, observer: o}
}

func (w *leaseWriter) exists(id lease.ID) bool {
	_, ok := w.table.Get(id)
	return ok
}

// put adds or replaces a lease.
func (w *leaseWriter) put(l lease.Lease) error {
	key := lease.RecordKey(l.ID)
	value := lease.AppendRecord(nil, l)
	if err := w.batch.Set(key, value); err != nil {
		return fatal(fmt.Errorf("failed to write a lease: %w", err))
	}
	w.writer.Roll(key, value)
	w.table.Put(l)
	return nil
}

// remove deletes a lease that has no attached keys left.
func (w *leaseWriter) remove(id lease.ID) error {
	// After a failed read of the disk index, a key may remain, and the batch is discarded.
	if assert.Enabled() && w.writer.Err() == nil {
		keys := w.table.KeyCount(id)
		assert.That(keys == 0, "the revoked lease %x has no keys, but it has %d", id, keys)
	}
	key := lease.RecordKey(id)
	if err := w.batch.Delete(key); err != nil {
		return fatal(fmt.Errorf("failed to delete a lease: %w", err))
	}
	w.writer.Roll(key)
	w.table.Delete(id)
	if w.observer != nil {
		w.observer.Revoked(id)
	}
	return nil
}

func (a *applier) leaseGrant(r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	l := lease.Lease{ID: lease.ID(r.ID), TTL: r.TTL}
	if a.leases.exists(l.ID) {
		return nil, ErrLeaseExists
	}
	// An older member stores and hashes the record without the index.
	if a.level.load() >= level.GrantIndex {
		l.GrantIndex = a.index
	}
	if err := a.leases.put(l); err != nil {
		return nil, err
	}
	if a.leases.observer != nil {
		a.leases.observer.Granted(l)
	}
	return &pb.LeaseGrantResponse{Header: revisionHeader(a.Revision()), ID: r.ID, TTL: r.TTL}, nil
}

func (a *applier) leaseRevoke(r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if !a.leases.exists(lease.ID(r.ID)) {
		return nil, ErrLeaseNotFound
	}
	a.revoked = a.leases.table.Keys(lease.ID(r.ID))
	if err := a.revoke(lease.ID(r.ID), a.revoked); err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: revisionHeader(a.Revision())}, nil
}

// revoke deletes an existing lease and its keys, in key order and in the current transaction.
func (a *applier) revoke(id lease.ID, keys []string) error {
	const returnsPrevious = false
	for _, key := range keys {
		if _, _, err := a.DeleteRange([]byte(key), nil, returnsPrevious); err != nil {
			return fatal(err)
		}
	}
	return a.leases.remove(id)
}

// expire revokes the leases, each in its own revision, as if they had been revoked one at a time.
// It skips a lease that no longer exists, even if a later lease has its ID.
func (a *applier) expire(ids []lease.ID, grantIndexes []uint64) (*pb.LeaseRevokeResponse, error) {
	for i, id := range ids {
		l, ok := a.leases.table.Get(id)
		if !ok || reusesID(l, grantIndexes, i) {
			continue
		}
		a.NextTxn()
		if err := a.revoke(id, a.leases.table.Keys(id)); err != nil {
			return nil, err
		}
	}
	return &pb.LeaseRevokeResponse{Header: revisionHeader(a.Revision())}, nil
}

// leaseCheckpoint records the remaining TTLs of leases and skips leases that no longer exist. A
// remaining TTL is capped at the granted TTL, and 0 stands for the full TTL.
func (a *applier) leaseCheckpoint(
	r *pb.LeaseCheckpointRequest, grantIndexes []uint64,
) (*pb.LeaseCheckpointResponse, error) {
	for i, c := range r.Checkpoints {
		l, ok := a.leases.table.Get(lease.ID(c.GetID()))
		if !ok || reusesID(l, grantIndexes, i) {
			continue
		}
		// A checkpoint must not extend a lease beyond its TTL. A negative value is treated as 0.
		remaining := max(0, min(c.GetRemaining_TTL(), l.TTL))
		if remaining == l.Remaining {
			continue
		}
		l.Remaining = remaining
		if err := a.leases.put(l); err != nil {
			return nil, err
		}
	}
	return &pb.LeaseCheckpointResponse{Header: revisionHeader(a.Revision())}, nil
}

// reusesID reports whether the command's i-th lease ended while the command was in flight, and l is
// a later lease with the same ID. A command without grant indexes matches by ID alone.
func reusesID(l lease.Lease, grantIndexes []uint64, i int) bool {
	return i < len(grantIndexes) && grantIndexes[i] != l.GrantIndex
}

// Lease returns a lease and its attached keys in sorted order. ok is false if the lease does not
// exist.
func (r *metadataReader) Lease(id lease.ID) (l lease.Lease, keys []string, ok bool) {
	g := r.db.acquire()
	defer r.db.release(g)
	l, ok = g.leases.Get(id)
	if ok {
		keys = g.leases.Keys(id)
	}
	return l, keys, ok
}

// LookUpLease returns a lease without its keys, and whether the lease exists.
func (r *metadataReader) LookUpLease(id lease.ID) (lease.Lease, bool) {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.Get(id)
}

// Leases returns all leases, sorted by ID.
func (r *metadataReader) Leases() []lease.Lease {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.List()
}

// LeaseCount returns the number of leases.
func (r *metadataReader) LeaseCount() int {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.Len()
}

// LeaseKeyCount returns the number of keys attached to a lease.
func (r *metadataReader) LeaseKeyCount(id lease.ID) int {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.KeyCount(id)
}

// RevokeCost estimates the memory that is needed to delete the keys of a lease.
func (r *metadataReader) RevokeCost(id lease.ID) mvcc.DeleteCost {
	g := r.db.acquire()
	defer r.db.release(g)
	keys, keyBytes := g.leases.Size(id)
	return mvcc.DeleteCost{Keys: keys, WriteBytes: mvcc.DeleteBytes(keys, keyBytes)}
}
