package store

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Errors for rejected changes of quotas. etcd has no equivalents.
var (
	ErrInvalidQuota  = keyspace.ErrInvalidQuota
	ErrQuotaNotFound = errors.New("this prefix has no quota")
	ErrTooManyQuotas = fmt.Errorf("the cluster already has the maximum of %d quotas", MaxQuotas)
	// ErrFeatureLevel is returned for a request that requires a higher feature level.
	ErrFeatureLevel = errors.New("the cluster's feature level is too low for this request")
)

// Message converts q to the form that clients receive.
func (q Quota) Message() *keyspb.Quota {
	return &keyspb.Quota{
		Id: q.ID, Prefix: []byte(q.Prefix), MaxKeys: q.MaxKeys, MaxBytes: q.MaxBytes, Keys: q.Keys,
		Bytes: q.Bytes,
	}
}

// trackUsage connects the table to a Writer. Without quotas, writes cost nothing extra.
func (t *quotaTable) trackUsage(w *mvcc.Writer) {
	if len(t.rows) > 0 {
		w.UsageChanged = t.add
	}
}

// changeQuota sets or deletes a quota.
func (a *applier) changeQuota(c *command.QuotaChange) (proto.Message, error) {
	header := revisionHeader(a.Revision())
	if c.Deletes() {
		err := a.quotas.remove(c.Prefix, a.Writer, a.batch)
		return asMessage(&keyspb.QuotaDeleteResponse{Header: header}, err)
	}
	limits := Quota{Prefix: c.Prefix, MaxKeys: c.MaxKeys, MaxBytes: c.MaxBytes}
	// A prefix may already be far above its new limit. Its objects must remain deletable, so
	// allowsDeletion then measures from the current size.
	if a.level.load() >= level.QuotaDeletion && c.MaxBytes > 0 {
		if used := a.quotas.usageOf(c.Prefix, a.Writer).Bytes; used > c.MaxBytes {
			limits.initialBytes = used
		}
	}
	q, err := a.quotas.set(limits, a.Writer)
	return asMessage(&keyspb.QuotaSetResponse{Header: header, Quota: q.Message()}, err)
}

// set replaces the limits of q.Prefix with those of q. For a new quota, it counts the existing
// keys, and assigns an ID unless q has one.
func (t *quotaTable) set(q Quota, w *mvcc.Writer) (Quota, error) {
	i, found := t.search(q.Prefix)
	if !found {
		if len(t.rows) >= MaxQuotas {
			return Quota{}, ErrTooManyQuotas
		}
		row := &quotaRow{Quota: Quota{ID: q.ID, Prefix: q.Prefix}}
		if row.ID == 0 {
			row.ID = t.highestID() + 1
		}
		row.Usage = w.PrefixUsage(q.Prefix)
		t.setRows(slices.Insert(slices.Clone(t.rows), i, row))
		t.trackUsage(w) // the batch may have begun without quotas
	}
	row := t.rows[i]
	row.MaxKeys = q.MaxKeys
	row.MaxBytes = q.MaxBytes
	row.initialBytes = q.initialBytes
	t.markDirty(row)
	w.Roll(row.key(), row.encode()) // the rolling hash covers the quotas too
	return row.Quota, nil
}

// usageOf returns the usage of a prefix. It counts the keys only if the prefix has no quota.
func (t *quotaTable) usageOf(prefix string, w *mvcc.Writer) mvcc.Usage {
	if i, found := t.search(prefix); found {
		return t.rows[i].Usage
	}
	return w.PrefixUsage(prefix)
}

func (t *quotaTable) highestID() (id int64) {
	for _, row := range t.rows {
		id = max(id, row.ID)
	}
	return id
}

// remove deletes the quota of a prefix.
func (t *quotaTable) remove(prefix string, w *mvcc.Writer, b pebbledb.Batch) error {
	i, found := t.search(prefix)
	if !found {
		return ErrQuotaNotFound
	}
	row := t.rows[i]
	t.setRows(slices.Delete(slices.Clone(t.rows), i, i+1))
	// Otherwise, write would store the row again at the end of the batch.
	t.dirty = slices.DeleteFunc(t.dirty, func(r *quotaRow) bool { return r == row })
	w.Roll(row.key())
	return fatal(b.Delete(row.key()))
}

// ImportQuotas durably adds quotas to a database that CreateFrom has just created, and counts their
// usage. Afterward, only ResetAsNewCluster and Close may be called.
func (s *Store) ImportQuotas(quotas []Quota) error {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	for _, q := range quotas {
		if err := g.quotas.importQuota(q, w); err != nil {
			err = fmt.Errorf("failed to import the quota of prefix %.80q: %w", q.Prefix, err)
			return errors.Join(err, w.Abort())
		}
	}
	if err := g.quotas.write(batch); err != nil {
		return errors.Join(err, w.Abort())
	}
	if err := w.Commit(); err != nil {
		return err
	}
	g.quotas.publish()
	return s.Flush()
}

// importQuota adds a quota from a backup, which is checked like a command.
func (t *quotaTable) importQuota(q Quota, w *mvcc.Writer) error {
	c := command.QuotaChange{Prefix: q.Prefix, MaxKeys: q.MaxKeys, MaxBytes: q.MaxBytes}
	if err := c.Check(); err != nil {
		return err
	}
	if c.Deletes() || q.ID < 0 {
		return ErrInvalidQuota
	}
	q.initialBytes = 0 // the database may be below level.QuotaDeletion
	_, err := t.set(q, w)
	return err
}
