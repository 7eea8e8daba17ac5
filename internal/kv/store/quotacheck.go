package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// A command is checked against the prefix quotas before its first write. It is rejected if, for any
// quota, its net effect increases the number of keys or their size, and the result exceeds the
// limit. Deletes and shrinking writes therefore succeed even if the usage is above the limit. From
// feature level 2, so does a write that prepares the deletion of a Kubernetes object.

// ErrQuotaExceeded is returned for a write that would exceed a prefix quota. Unlike ErrNoSpace, it
// involves no alarm. It is wrapped in a QuotaError if the caller may read the whole prefix.
var ErrQuotaExceeded = errors.New("the write would exceed the quota of a key prefix")

// QuotaError describes the quota that rejected a write. It matches ErrQuotaExceeded.
type QuotaError struct {
	Prefix string
	// Unit is "keys" or "bytes". Needed is the usage that the write would have caused.
	Unit          string
	Limit, Needed int64
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("the quota of prefix %q limits its %s to %d, and this write needs %d",
		e.Prefix, e.Unit, e.Limit, e.Needed)
}

func (e *QuotaError) Unwrap() error { return ErrQuotaExceeded }

// checkPutQuota checks a put that is not part of a transaction.
func (a *applier) checkPutQuota(r *pb.PutRequest) error {
	if len(a.quotas.rows) == 0 {
		return nil
	}
	a.addGrowth(r)
	return a.checkGrowth(nil)
}

// checkTxnQuota checks the branches of a transaction that path selects.
func (a *applier) checkTxnQuota(req *pb.TxnRequest, path []bool) error {
	if len(a.quotas.rows) == 0 {
		return nil
	}
	// A valid transaction puts each key at most once, and never after deleting it. Every operation
	// can therefore be measured against the state before the transaction. As in etcd, a nested
	// transaction may delete a key that an earlier one has put; such a put has no net effect.
	//
	// Neither walk can fail, because its visitor returns no error.
	var deletes []*pb.DeleteRangeRequest
	_, _ = walk(req, path, func(op *pb.RequestOp) error {
		if d := op.GetRequestDeleteRange(); d != nil {
			deletes = append(deletes, d)
		}
		return nil
	})
	deleted := command.DeletedBy(deletes)
	_, _ = walk(req, path, func(op *pb.RequestOp) error {
		if p := op.GetRequestPut(); p != nil && !deleted(p.Key) {
			a.addGrowth(p)
		}
		return nil
	})
	return a.checkGrowth(deletes)
}

// addGrowth adds the effect of a put to the growth of the quotas that cover its key.
func (a *applier) addGrowth(r *pb.PutRequest) {
	t := a.quotas
	row := t.innermost(string(r.Key))
	if row == nil || r.IgnoreValue { // a put that keeps its value changes no usage
		return
	}
	written := mvcc.Usage{Keys: 1, Bytes: int64(len(r.Key) + len(r.Value))}
	growth := written.Sub(a.Usage(r.Key, nil))
	var deletionBytes int64
	if a.preparesDeletion(r.Value, growth) {
		deletionBytes = growth.Bytes
	}
	for ; row != nil; row = row.parent {
		t.markChecked(row)
		row.growth = row.growth.Add(growth)
		row.deletionBytes += deletionBytes
	}
}

// markChecked adds a row to those that the current command affects. The first call for a command
// discards the sums of an earlier one.
func (t *quotaTable) markChecked(row *quotaRow) {
	if row.isChecked {
		return
	}
	row.isChecked = true
	row.growth = mvcc.Usage{}
	row.deletionBytes = 0
	t.checked = append(t.checked, row)
}

// checkGrowth returns an error if the puts passed to addGrowth exceed a quota even after deletes.
// It ends the check of the current command.
func (a *applier) checkGrowth(deletes []*pb.DeleteRangeRequest) error {
	t := a.quotas
	defer t.clearChecked() // also after a rejection
	for _, row := range t.checked {
		if err := a.checkRow(row, deletes); err != nil {
			return err
		}
	}
	for _, row := range t.checked {
		grows := row.growth.Keys > 0 || row.growth.Bytes > 0
		if grows && row.ExceededBy(row.growth) == nil {
			row.RejectedGrowth = mvcc.Usage{} // the quota accepts writes again
		}
	}
	return nil
}

// clearChecked undoes markChecked for all rows.
func (t *quotaTable) clearChecked() {
	for _, row := range t.checked {
		row.isChecked = false
	}
	t.checked = t.checked[:0]
}

// checkRow checks the current command against one quota, and records a rejection.
func (a *applier) checkRow(row *quotaRow, deletes []*pb.DeleteRangeRequest) error {
	// Measuring the deletes visits all of their keys, so it is avoided if the puts fit anyway.
	if row.ExceededBy(row.growth) == nil {
		return nil
	}
	growth := row.growth.Sub(a.freedBy(deletes, row.Prefix))
	exceeded := row.ExceededBy(growth)
	if exceeded == nil || row.allowsDeletion(growth) {
		return nil
	}
	row.Rejected++
	row.RejectedGrowth = growth
	a.quotas.markDirty(row) // so that both are published
	// The details would reveal the usage of keys that the caller may not read.
	key, end := keyspace.PrefixRange(row.Prefix)
	mayReadPrefix := a.auth.State().ReadKeys(a.caller, key, end) == nil
	if !mayReadPrefix {
		return ErrQuotaExceeded
	}
	return exceeded
}

// ExceededBy returns the limit that the growth would exceed, or nil. A limit counts only if its
// own measure grows, so that a prefix above the limit can still shrink.
func (q *Quota) ExceededBy(growth mvcc.Usage) *QuotaError {
	after := q.Usage.Add(growth)
	switch {
	case growth.Keys > 0 && q.MaxKeys > 0 && after.Keys > q.MaxKeys:
		return &QuotaError{q.Prefix, "keys", q.MaxKeys, after.Keys}
	case growth.Bytes > 0 && q.MaxBytes > 0 && after.Bytes > q.MaxBytes:
		return &QuotaError{q.Prefix, "bytes", q.MaxBytes, after.Bytes}
	}
	return nil
}

// freedBy returns the usage of the keys with a prefix that the deletes remove. The deleted ranges
// may overlap, so it sorts deletes in place, and skips the part that it has already counted.
func (a *applier) freedBy(deletes []*pb.DeleteRangeRequest, prefix string) (freed mvcc.Usage) {
	slices.SortFunc(deletes, func(x, y *pb.DeleteRangeRequest) int {
		return bytes.Compare(x.Key, y.Key)
	})
	next, prefixEnd := keyspace.PrefixRange(prefix) // keys before next are not counted
	for _, d := range deletes {
		end := d.RangeEnd
		if len(end) == 0 { // a single key
			end = keyAfter(d.Key)
		}
		end = lowerEnd(end, prefixEnd)
		if bytes.Compare(d.Key, next) > 0 {
			next = d.Key
		}
		if isUnbounded(end) { // the later deletes can add nothing
			return freed.Add(a.Usage(next, end))
		}
		if bytes.Compare(next, end) < 0 {
			freed = freed.Add(a.Usage(next, end))
			next = end
		}
	}
	return freed
}

// isUnbounded reports whether the end of a range is etcd's notation for all keys from its start.
func isUnbounded(end []byte) bool { return string(end) == "\x00" }

// lowerEnd returns the lower of two ends of ranges.
func lowerEnd(a, b []byte) []byte {
	switch {
	case isUnbounded(a):
		return b
	case isUnbounded(b) || bytes.Compare(a, b) <= 0:
		return a
	}
	return b
}
