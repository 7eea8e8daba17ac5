package store

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// Finish deletes the keys whose values are still lost, and those whose leases are lost. It
// completes Lost and Doubtful, and counts the usage of the quotas again.
func (r *SalvageResult) Finish(ctx context.Context, s *Store) error {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	if r.OldMetadata { // a write may have been rejected for a missing lease or user
		r.Uncertain = s.Revision()
	}
	if err := r.classifyKeys(ctx, g); err != nil {
		return err
	}
	if err := r.deleteLost(g); err != nil {
		return err
	}
	return r.takeLaterAuth(g, s.Position())
}

// classifyKeys sets Lost and Doubtful. The entries since Salvage may have overwritten lost values.
func (r *SalvageResult) classifyKeys(ctx context.Context, g *generation) error {
	r.Lost = nil
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	return g.state.Each(ctx, all, func(kv *mvccpb.KeyValue) bool {
		// A key is attached only to a lease that exists. Without its lease, it would never expire.
		hasNoLease := kv.Lease != 0 && g.leases.KeyCount(lease.ID(kv.Lease)) == 0
		hasLostLease := hasNoLease && r.OldMetadata
		hasLostValue := bytes.Equal(kv.Value, r.filler)
		switch {
		case hasLostValue || hasLostLease:
			r.Lost = append(r.Lost, string(kv.Key))
		case kv.ModRevision <= r.Uncertain:
			r.Doubtful = append(r.Doubtful, string(kv.Key))
		}
		return true
	})
}

// deleteLost deletes the keys in Lost. It also counts the usage of every quota again, because the
// stored usage includes the keys that the salvage could not read.
func (r *SalvageResult) deleteLost(g *generation) error {
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	const returnsPrevious = false
	for _, key := range r.Lost {
		if _, _, err := w.DeleteRange([]byte(key), nil, returnsPrevious); err != nil {
			return errors.Join(err, w.Abort())
		}
	}
	for _, row := range g.quotas.rows {
		row.Usage = w.PrefixUsage(row.Prefix)
		g.quotas.markDirty(row)
	}
	if err := g.quotas.write(batch); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// takeLaterAuth replaces the users and roles if their copy is from after pos. A lost part of the
// Raft log must not undo a revocation, or disable authentication.
func (r *SalvageResult) takeLaterAuth(g *generation, pos group.Position) error {
	copied, decodeErr := group.DecodePosition(r.copied[metaPosition])
	isCopyReadable := r.CopyErr == nil && decodeErr == nil
	r.LaterAuth = isCopyReadable && copied.Index > pos.Index
	if !r.LaterAuth {
		return nil
	}
	// The upgrade to level.SignOuts may be in the lost part of the Raft log, and a database must
	// have no record above its level.
	if g.tables().level.load() < level.SignOuts {
		delete(r.copied, auth.SignOutKey)
	}
	if err := g.db.DeleteRange([]byte(auth.RecordPrefix), []byte(auth.RecordEnd)); err != nil {
		return err
	}
	for key, value := range r.copied {
		if !strings.HasPrefix(key, auth.RecordPrefix) {
			continue
		}
		if err := g.db.Set([]byte(key), value); err != nil {
			return err
		}
	}
	users, err := readAuth(g.db.Reader)
	if err != nil {
		return err
	}
	g.auth.current.Store(users)
	return nil
}

// SameMetadata reports whether a salvaged database has the same position, members, leases, settings
// and hash of all changes as an intact one. The intact one can then replace it.
func SameMetadata(salvaged, intact *Store) (bool, error) {
	a, salvagedErr := salvaged.metadata()
	b, intactErr := intact.metadata()
	return maps.Equal(a, b), errors.Join(salvagedErr, intactErr)
}

// metadata returns the metadata records that a salvage preserves.
func (s *Store) metadata() (map[string]string, error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.release(g)
	it, err := g.db.NewIter(withPrefix(metadataPrefix))
	if err != nil {
		return nil, err
	}
	records := make(map[string]string)
	for ok := it.First(); ok; ok = it.Next() {
		if !mvcc.IsLogicalSize(it.Key()) { // a salvage drops the history, which the size includes
			records[string(it.Key())] = string(it.Value())
		}
	}
	return records, it.Close()
}
