package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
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
	if row == nil || r.IgnoreValue {
		return
	}
	growth := mvcc.Usage{Keys: 1, Bytes: int64(len(r.Key) + len(r.Value))}.Sub(a.Usage(r.Key, nil))
	var deletionBytes int64
	if a.level.load() >= 2 && preparesDeletion(r.Value, growth) {
		deletionBytes = growth.Bytes
	}
	for ; row != nil; row = row.parent {
		if !row.checked {
			row.checked, t.checked = true, append(t.checked, row)
			row.growth, row.deletionBytes = mvcc.Usage{}, 0
		}
		row.growth, row.deletionBytes = row.growth.Add(growth), row.deletionBytes+deletionBytes
	}
}

// checkGrowth returns an error if the puts passed to addGrowth exceed a quota even after deletes.
func (a *applier) checkGrowth(deletes []*pb.DeleteRangeRequest) (err error) {
	t := a.quotas
	for _, row := range t.checked {
		row.checked = false
		if err != nil || row.exceededBy(row.growth) == nil {
			continue
		}
		growth := row.growth.Sub(a.freedBy(deletes, row.Prefix))
		if e := row.exceededBy(growth); e != nil && !row.allowsDeletion(growth) {
			row.Rejected++
			row.RejectedGrowth = growth
			t.markDirty(row)
			err = e
			if key, end := mvcc.PrefixRange(row.Prefix); a.auth.State().ReadKeys(a.caller, key,
				end) != nil {
				err = ErrQuotaExceeded
			}
		}
	}
	for _, row := range t.checked {
		if err == nil && (row.growth.Keys > 0 || row.growth.Bytes > 0) &&
			row.exceededBy(row.growth) == nil {
			row.RejectedGrowth = mvcc.Usage{}
		}
	}
	t.checked = t.checked[:0]
	return err
}

func (q *Quota) exceededBy(growth mvcc.Usage) *QuotaError {
	switch after := q.Usage.Add(growth); {
	case growth.Keys > 0 && q.MaxKeys > 0 && after.Keys > q.MaxKeys:
		return &QuotaError{q.Prefix, "keys", q.MaxKeys, after.Keys}
	case growth.Bytes > 0 && q.MaxBytes > 0 && after.Bytes > q.MaxBytes:
		return &QuotaError{q.Prefix, "bytes", q.MaxBytes, after.Bytes}
	}
	return nil
}

// freedBy returns the usage of the keys with a prefix that the deletes remove. The deleted ranges
// may overlap, so it visits them in order and skips the part that it has already counted.
func (a *applier) freedBy(deletes []*pb.DeleteRangeRequest, prefix string) (freed mvcc.Usage) {
	slices.SortFunc(deletes, func(a, b *pb.DeleteRangeRequest) int {
		return bytes.Compare(a.Key, b.Key)
	})
	unbounded := func(end []byte) bool { return string(end) == "\x00" }
	next, prefixEnd := mvcc.PrefixRange(prefix) // keys before next are not counted
	for _, d := range deletes {
		end := d.RangeEnd
		if len(end) == 0 {
			end = append(slices.Clip(d.Key), 0)
		}
		if unbounded(end) || !unbounded(prefixEnd) && bytes.Compare(end, prefixEnd) > 0 {
			end = prefixEnd
		}
		if bytes.Compare(d.Key, next) > 0 {
			next = d.Key
		}
		if unbounded(end) {
			return freed.Add(a.Usage(next, end))
		}
		if bytes.Compare(next, end) < 0 {
			freed, next = freed.Add(a.Usage(next, end)), end
		}
	}
	return freed
}
