package statemachine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"path"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/group"
)

// StoreMachine is an open production store.
type StoreMachine struct {
	*store.Store
	// applied is the callback set by OnApply, if any.
	applied *func([]group.Entry)
}

// Apply implements group.StateMachine.
func (m StoreMachine) Apply(entries []group.Entry, pos group.Position) error {
	err := m.Store.Apply(entries, pos)
	if err == nil {
		m.NotifyApplied(entries)
	}
	return err
}

// ApplyQuick implements group.QuickApplier.
func (m StoreMachine) ApplyQuick(entries []group.Entry, pos group.Position) (bool, error) {
	applied, err := m.Store.ApplyQuick(entries, pos)
	if err == nil && applied {
		m.NotifyApplied(entries)
	}
	return applied, err
}

// OnApply implements Guarded.
func (m StoreMachine) OnApply(f func([]group.Entry)) { *m.applied = f }

// NotifyApplied calls the OnApply callback. Apply and ApplyQuick call it automatically.
func (m StoreMachine) NotifyApplied(entries []group.Entry) {
	if *m.applied != nil {
		(*m.applied)(entries)
	}
}

// storeMemTableBytes is more than a run writes between two flushes. A full memtable would be
// flushed by one of the engine's goroutines, at a time that the seed does not control.
const storeMemTableBytes = 4 << 20

func storeOptions(fs vfs.FS) store.Options {
	return store.Options{
		FS: fs, Dir: Dir, Deterministic: true, MemTableBytes: storeMemTableBytes, LongKeys: 1,
		BlockCacheBytes: 1 << 20, SummaryBytes: 512, // a summary for every few records
		IndexBytes: 4000, // all but a few keys and revisions are in the disk index
	}
}

// Store is the Driver of the production store.
type Store struct {
	// Repairable lets a corrupt database open as one that has failed.
	Repairable bool
}

// Open implements Driver.
func (d Store) Open(
	fs vfs.FS, voters []group.MemberID, create bool, leases lease.Observer,
) (Machine, error) {
	opts := storeOptions(fs)
	if d.Repairable {
		opts.OnDamage = func() {}
		opts.OnCorruptOpen = func(error, group.Configuration) error { return nil }
	}
	if exists, err := store.Exists(fs, Dir); err != nil {
		return nil, err
	} else if create && !exists {
		var members []store.Member
		for _, id := range voters {
			members = append(members, store.Member{ID: id, Name: id.String()})
		}
		pos := group.Position{
			Index: 1, Term: 1, ConfigIndex: FirstConfig,
			Config: group.Configuration{Voters: voters},
		}
		if len(voters) == 0 {
			pos = group.Position{} // the leader will send a snapshot
		}
		if err := store.Create(opts, pos, members); err != nil {
			return nil, err
		}
	}
	s, err := store.Open(opts)
	if err != nil {
		return nil, err
	}
	s.ObserveLeases(leases)
	return StoreMachine{s, new(func([]group.Entry))}, nil
}

// Source implements Observable.
func (m StoreMachine) Source() watch.Source { return m.Store }

// Read implements Machine.
func (m StoreMachine) Read(key, end string) ([]history.KV, error) {
	resp, err := m.rangeOf(key, end)
	if err != nil {
		return nil, err
	}
	var out []history.KV
	for _, kv := range resp.Kvs {
		out = append(out, history.KV{
			Key: string(kv.Key), Value: string(kv.Value), ModRevision: kv.ModRevision,
		})
	}
	return out, nil
}

func (m StoreMachine) rangeOf(key, end string) (*pb.RangeResponse, error) {
	return m.Range(context.Background(), &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
}

// Fingerprint hashes all keys with their values and metadata, and the other state that must be
// equal on all members.
func (m StoreMachine) Fingerprint() uint64 {
	h := fnv.New64a()
	resp, err := m.rangeOf("\x00", "\x00")
	if err != nil {
		_, _ = fmt.Fprint(h, err)
		return h.Sum64()
	}
	number := func(n int64) { _, _ = h.Write(binary.BigEndian.AppendUint64(nil, uint64(n))) }
	for _, kv := range resp.Kvs {
		_, _ = h.Write(kv.Key)
		number(kv.CreateRevision)
		number(kv.ModRevision)
		number(kv.Version)
		_, _ = h.Write(kv.Value)
	}
	number(int64(m.Hash()))
	_, _ = fmt.Fprint(h, m.Members(), m.Autopilot(), m.HistoryBytes())
	for _, q := range m.Quotas() {
		q.Rejected, q.RejectedGrowth = 0, mvcc.Usage{} // not replicated
		_, _ = fmt.Fprint(h, q)
	}
	number(int64(m.FeatureLevel()))
	number(m.CompactRevision())
	number(m.LogicalBytes())
	for _, l := range m.Leases() {
		number(int64(l.ID))
		number(l.TTL)
		number(l.Remaining)
		number(int64(m.LeaseKeyCount(l.ID)))
	}
	return h.Sum64()
}

// Context implements Driver. It adds a row to the member table for each joining member.
func (Store) Context(joining []group.MemberID, lineage string) []byte {
	change := store.MemberChange{Lineage: lineage}
	for _, id := range joining {
		change.New = append(change.New, store.Member{
			ID: id, Name: id.String(), PeerURLs: []string{"http://" + id.String() + ":2380"},
		})
	}
	return store.EncodeMemberChange(change)
}

// Encode implements Driver.
func (Store) Encode(o *history.Operation) []byte { return Encode(Request(o)) }

// Request returns the store request for a write operation.
func Request(o *history.Operation) *pb.InternalRaftRequest {
	key := []byte(o.Key)
	put := &pb.PutRequest{Key: key, Value: []byte(o.Value)}
	req := &pb.InternalRaftRequest{}
	switch o.Kind {
	case history.Put:
		req.Put = put
	case history.Delete:
		req.DeleteRange = &pb.DeleteRangeRequest{Key: key, PrevKv: true}
	default:
		req.Txn = &pb.TxnRequest{
			Compare: []*pb.Compare{
				{
					Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
					TargetUnion: &pb.Compare_ModRevision{ModRevision: o.ExpectRevision},
				},
			},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
			Failure: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}},
			},
		}
	}
	return req
}

// Compact implements Driver.
func (Store) Compact(revision int64) []byte {
	return Encode(&pb.InternalRaftRequest{
		Compaction: &pb.CompactionRequest{Revision: revision},
	})
}

// Decode implements Driver.
func (Store) Decode(o *history.Operation, result any) error {
	r, ok := result.(*store.Result)
	if !ok {
		return fmt.Errorf("unexpected result type %T", result)
	}
	if o.Kind == KindLease || o.Kind == KindAuth && !IsDenied(r.Err) {
		o.Succeeded = r.Err == nil
		return nil
	}
	if IsDenied(r.Err) || IsNoSpace(r.Err) || IsOverQuota(r.Err) {
		return ErrDenied
	}
	if o.Kind == KindPastRead {
		return nil // the client checks the result
	}
	if r.Err != nil {
		if errors.Is(r.Err, store.ErrCompacted) && o.Kind == KindCompact {
			return nil // another client compacted first
		}
		return r.Err
	}
	if o.Kind == KindLock {
		return nil
	}
	return fill(o, r.Response)
}

func fill(o *history.Operation, response proto.Message) error {
	seen := func(kvs []*mvccpb.KeyValue) {
		for _, kv := range kvs {
			o.KVs = append(o.KVs, history.KV{
				Key: string(kv.Key), Value: string(kv.Value), ModRevision: kv.ModRevision,
			})
		}
	}
	switch resp := response.(type) {
	case *pb.PutResponse:
		o.Revision = resp.Header.Revision
	case *pb.DeleteRangeResponse:
		o.Revision = resp.Header.Revision
		seen(resp.PrevKvs)
	case *pb.TxnResponse:
		o.Revision, o.Succeeded = resp.Header.Revision, resp.Succeeded
		if !resp.Succeeded {
			seen(resp.Responses[0].GetResponseRange().Kvs)
		}
	case *pb.CompactionResponse:
		o.Revision = resp.Header.Revision
	default:
		return fmt.Errorf("unexpected response type %T", response)
	}
	return nil
}

// RemovedInBackground reports whether the store's engine removes the file p from a background
// goroutine.
func RemovedInBackground(p string) bool {
	base := path.Base(p)
	return strings.HasPrefix(p, Dir+"/") &&
		(strings.HasSuffix(base, ".sst") || strings.HasSuffix(base, ".log") ||
			strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "OPTIONS-"))
}

// InBackground reports whether the timing of op is outside the seed's control. That applies to
// removals by the store's engine, and to syncs of its directory, which the engine skips if nothing
// was removed since the last one.
func InBackground(op simdisk.Op) bool {
	return strings.HasPrefix(op.Path, Dir+"/") &&
		(op.Kind == simdisk.OpRemove || op.Kind == simdisk.OpSyncDir)
}
