package store

import (
	"bytes"
	"fmt"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// model is a naive reference implementation of the store: a slice of all writes, which every
// operation scans from the start.
type model struct {
	changes   []change
	revision  int64
	compacted int64
	leases    map[int64]lease.Lease // a lease's keys are those that carry its ID
}

// change is one write of one key. model.changes is in write order.
type change struct {
	revision int64
	kv       *mvccpb.KeyValue // a deletion has only a key
	deletion bool
}

func newModel() *model {
	return &model{revision: 1, compacted: -1, leases: make(map[int64]lease.Lease)}
}

// at returns the keys that exist at a revision, in order.
func (m *model) at(revision int64) []*mvccpb.KeyValue {
	newest := make(map[string]*mvccpb.KeyValue)
	for _, c := range m.changes {
		if c.revision > revision {
			continue
		}
		newest[string(c.kv.Key)] = c.kv
		if c.deletion {
			delete(newest, string(c.kv.Key))
		}
	}
	var kvs []*mvccpb.KeyValue
	for _, kv := range newest {
		kvs = append(kvs, proto.Clone(kv).(*mvccpb.KeyValue))
	}
	sort.Slice(kvs, func(i, j int) bool { return string(kvs[i].Key) < string(kvs[j].Key) })
	return kvs
}

// covers reports whether k is in a range given in etcd's notation.
func covers(key, end, k []byte) bool {
	switch {
	case len(end) == 0:
		return bytes.Equal(key, k)
	case string(end) == "\x00":
		return bytes.Compare(k, key) >= 0
	}
	return bytes.Compare(k, key) >= 0 && bytes.Compare(k, end) < 0
}

func (m *model) in(key, end []byte, revision int64) []*mvccpb.KeyValue {
	var kvs []*mvccpb.KeyValue
	for _, kv := range m.at(revision) {
		if covers(key, end, kv.Key) {
			kvs = append(kvs, kv)
		}
	}
	return kvs
}

func (m *model) checkRevision(revision int64) error {
	if revision > m.revision {
		return ErrFutureRev
	}
	if revision > 0 && revision < m.compacted {
		return ErrCompacted
	}
	return nil
}

func (m *model) rangeOf(req *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := m.checkRevision(req.Revision); err != nil {
		return nil, err
	}
	at := req.Revision
	if at <= 0 {
		at = m.revision
	}
	all := m.in(req.Key, req.RangeEnd, at)
	resp := &pb.RangeResponse{
		Header: &pb.ResponseHeader{Revision: m.revision}, Count: int64(len(all)),
	}
	if req.CountOnly {
		return resp, nil
	}
	fetchAll := req.SortOrder != pb.RangeRequest_NONE || req.MinModRevision != 0 ||
		req.MaxModRevision != 0 ||
		req.MinCreateRevision != 0 || req.MaxCreateRevision != 0
	if !fetchAll && req.Limit > 0 && int64(len(all)) > req.Limit+1 {
		all = all[:req.Limit+1]
	}
	var kvs []*mvccpb.KeyValue
	for _, kv := range all {
		if (req.MinModRevision == 0 || kv.ModRevision >= req.MinModRevision) &&
			(req.MaxModRevision == 0 || kv.ModRevision <= req.MaxModRevision) &&
			(req.MinCreateRevision == 0 || kv.CreateRevision >= req.MinCreateRevision) &&
			(req.MaxCreateRevision == 0 || kv.CreateRevision <= req.MaxCreateRevision) {
			kvs = append(kvs, kv)
		}
	}
	sort.SliceStable(kvs, func(i, j int) bool {
		if req.SortOrder == pb.RangeRequest_DESCEND {
			i, j = j, i
		}
		return naiveLess(req.SortTarget, kvs[i], kvs[j])
	})
	if req.Limit > 0 && int64(len(kvs)) > req.Limit {
		kvs, resp.More = kvs[:req.Limit], true
	}
	for _, kv := range kvs {
		if req.KeysOnly {
			kv.Value = nil
		}
	}
	resp.Kvs = kvs
	return resp, nil
}

func naiveLess(target pb.RangeRequest_SortTarget, a, b *mvccpb.KeyValue) bool {
	switch target {
	case pb.RangeRequest_VERSION:
		return a.Version < b.Version
	case pb.RangeRequest_CREATE:
		return a.CreateRevision < b.CreateRevision
	case pb.RangeRequest_MOD:
		return a.ModRevision < b.ModRevision
	case pb.RangeRequest_VALUE:
		return string(a.Value) < string(b.Value)
	}
	return string(a.Key) < string(b.Key)
}

// apply executes a command and returns the result that the proposer should see.
func (m *model) apply(req *pb.InternalRaftRequest) (proto.Message, error) {
	next := m.revision + 1
	switch {
	case req.Put != nil:
		if err := m.checkPut(req.Put); err != nil {
			return nil, err
		}
		return m.put(req.Put, next), nil
	case req.DeleteRange != nil:
		if len(req.DeleteRange.Key) == 0 {
			return nil, ErrEmptyKey
		}
		return m.deleteRange(req.DeleteRange, next), nil
	case req.Txn != nil:
		return m.txn(req.Txn, next)
	case req.Compaction != nil:
		if req.Compaction.Revision <= m.compacted {
			return nil, ErrCompacted
		}
		if req.Compaction.Revision > m.revision {
			return nil, ErrFutureRev
		}
		m.compacted = req.Compaction.Revision
		return &pb.CompactionResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
	case req.LeaseGrant != nil:
		return m.grant(req.LeaseGrant)
	case req.LeaseRevoke != nil:
		if _, ok := m.leases[req.LeaseRevoke.ID]; !ok {
			return nil, ErrLeaseNotFound
		}
		m.revoke(req.LeaseRevoke.ID, next)
		return &pb.LeaseRevokeResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
	case req.LeaseCheckpoint != nil:
		for _, c := range req.LeaseCheckpoint.Checkpoints {
			if l, ok := m.leases[c.ID]; ok {
				l.Remaining = min(c.Remaining_TTL, l.TTL)
				m.leases[c.ID] = l
			}
		}
		return &pb.LeaseCheckpointResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
	}
	return nil, ErrUnknownCommand
}

func (m *model) grant(r *pb.LeaseGrantRequest) (proto.Message, error) {
	switch _, exists := m.leases[r.ID]; {
	case r.TTL > 9000000000:
		return nil, ErrLeaseTTLTooLarge
	case r.ID == 0 || r.TTL < 1:
		return nil, ErrInvalidRequest
	case exists:
		return nil, ErrLeaseExists
	}
	m.leases[r.ID] = lease.Lease{ID: lease.ID(r.ID), TTL: r.TTL}
	return &pb.LeaseGrantResponse{
		Header: &pb.ResponseHeader{Revision: m.revision}, ID: r.ID, TTL: r.TTL,
	}, nil
}

// keysOf returns the keys of a lease, in order.
func (m *model) keysOf(id int64) []string {
	var keys []string
	for _, kv := range m.at(m.revision) {
		if kv.Lease == id {
			keys = append(keys, string(kv.Key))
		}
	}
	return keys
}

func (m *model) revoke(id, revision int64) {
	if _, ok := m.leases[id]; !ok {
		return
	}
	for _, key := range m.keysOf(id) {
		m.deleteRange(&pb.DeleteRangeRequest{Key: []byte(key)}, revision)
	}
	delete(m.leases, id)
}

// expire executes a leader's command to revoke expired leases.
func (m *model) expire(ids []lease.ID) (proto.Message, error) {
	for _, id := range ids {
		m.revoke(int64(id), m.revision+1)
	}
	return &pb.LeaseRevokeResponse{Header: &pb.ResponseHeader{Revision: m.revision}}, nil
}

func checkPutForm(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return ErrEmptyKey
	case r.IgnoreValue && len(r.Value) > 0:
		return ErrValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return ErrLeaseProvided
	}
	return nil
}

func (m *model) checkPut(r *pb.PutRequest) error {
	if err := checkPutForm(r); err != nil {
		return err
	}
	if _, ok := m.leases[r.Lease]; r.Lease != 0 && !ok {
		return ErrLeaseNotFound
	}
	if (r.IgnoreValue || r.IgnoreLease) && len(m.in(r.Key, nil, m.revision)) == 0 {
		return ErrKeyNotFound
	}
	return nil
}

func (m *model) put(r *pb.PutRequest, revision int64) *pb.PutResponse {
	kv := &mvccpb.KeyValue{
		Key: r.Key, Value: r.Value, Lease: r.Lease, CreateRevision: revision, ModRevision: revision,
		Version: 1,
	}
	resp := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: revision}}
	for _, old := range m.in(r.Key, nil, revision) {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		if r.IgnoreValue {
			kv.Value = old.Value
		}
		if r.IgnoreLease {
			kv.Lease = old.Lease
		}
		if r.PrevKv {
			resp.PrevKv = old
		}
	}
	m.changes = append(m.changes, change{revision, kv, false})
	m.revision = revision
	return resp
}

func (m *model) deleteRange(r *pb.DeleteRangeRequest, revision int64) *pb.DeleteRangeResponse {
	resp := &pb.DeleteRangeResponse{}
	for _, kv := range m.in(r.Key, r.RangeEnd, revision) {
		resp.Deleted++
		if r.PrevKv {
			resp.PrevKvs = append(resp.PrevKvs, kv)
		}
		m.changes = append(m.changes, change{revision, &mvccpb.KeyValue{Key: kv.Key}, true})
		m.revision = revision
	}
	resp.Header = &pb.ResponseHeader{Revision: m.revision}
	return resp
}

// plan is a transaction whose branches have been selected.
type plan struct {
	holds bool
	ops   []*pb.RequestOp
	inner []*plan // parallel to ops; nil except for nested transactions
}

func (m *model) choose(r *pb.TxnRequest) *plan {
	p := &plan{holds: true, ops: r.Success}
	for _, c := range r.Compare {
		if !m.compare(c) {
			p.holds, p.ops = false, r.Failure
		}
	}
	for _, op := range p.ops {
		var inner *plan
		if op.GetRequestTxn() != nil {
			inner = m.choose(op.GetRequestTxn())
		}
		p.inner = append(p.inner, inner)
	}
	return p
}

func (m *model) compare(c *pb.Compare) bool {
	kvs := m.in(c.Key, c.RangeEnd, m.revision)
	if len(kvs) == 0 {
		if c.Target == pb.Compare_VALUE {
			return false
		}
		kvs = []*mvccpb.KeyValue{{}}
	}
	for _, kv := range kvs {
		var less, greater bool
		number := func(have, want int64) { less, greater = have < want, have > want }
		switch c.Target {
		case pb.Compare_VERSION:
			number(kv.Version, c.GetVersion())
		case pb.Compare_CREATE:
			number(kv.CreateRevision, c.GetCreateRevision())
		case pb.Compare_MOD:
			number(kv.ModRevision, c.GetModRevision())
		case pb.Compare_LEASE:
			number(kv.Lease, c.GetLease())
		case pb.Compare_VALUE:
			less, greater = string(kv.Value) < string(c.GetValue()),
				string(kv.Value) > string(c.GetValue())
		}
		succeeded := map[pb.Compare_CompareResult]bool{
			pb.Compare_EQUAL: !less && !greater, pb.Compare_NOT_EQUAL: less || greater,
			pb.Compare_LESS: less, pb.Compare_GREATER: greater,
		}
		if !succeeded[c.Result] {
			return false
		}
	}
	return true
}

func (m *model) txn(r *pb.TxnRequest, revision int64) (proto.Message, error) {
	if err := checkTxnForm(r); err != nil {
		return nil, err
	}
	for _, list := range [][]*pb.RequestOp{r.Success, r.Failure} {
		if _, _, ok := writesOnce(list); !ok {
			return nil, ErrDuplicateKey
		}
	}
	p := m.choose(r)
	if err := m.checkPlan(p); err != nil {
		return nil, err
	}
	resp := m.run(p, revision)
	resp.Header.Revision = m.revision
	return resp, nil
}

func checkTxnForm(r *pb.TxnRequest) error {
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return ErrEmptyKey
		}
	}
	for _, op := range append(append([]*pb.RequestOp{}, r.Success...), r.Failure...) {
		var err error
		switch {
		case op.GetRequestPut() != nil:
			err = checkPutForm(op.GetRequestPut())
		case op.GetRequestTxn() != nil:
			err = checkTxnForm(op.GetRequestTxn())
		case op.GetRequestRange() != nil &&
			len(op.GetRequestRange().Key) == 0, op.GetRequestDeleteRange() != nil &&
			len(op.GetRequestDeleteRange().Key) == 0:
			err = ErrEmptyKey
		case op.Request == nil:
			err = ErrInvalidRequest
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writesOnce implements etcd's duplicate-key rule by comparing all pairs. It considers the list's
// own deletes first, then its nested transactions in order, and its own puts last.
func writesOnce(ops []*pb.RequestOp) (puts [][]byte, dels []*pb.DeleteRangeRequest, ok bool) {
	taken := func(key []byte) bool {
		for _, p := range puts {
			if bytes.Equal(p, key) {
				return true
			}
		}
		for _, d := range dels {
			if covers(d.Key, d.RangeEnd, key) {
				return true
			}
		}
		return false
	}
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			dels = append(dels, d)
		}
	}
	for _, op := range ops {
		if op.GetRequestTxn() == nil {
			continue
		}
		thenPuts, thenDels, ok1 := writesOnce(op.GetRequestTxn().Success)
		elsePuts, elseDels, ok2 := writesOnce(op.GetRequestTxn().Failure)
		both := append(thenPuts, elsePuts...)
		for _, key := range both {
			ok1 = ok1 && !taken(key)
		}
		if !ok1 || !ok2 {
			return nil, nil, false
		}
		puts, dels = append(puts, both...), append(append(dels, thenDels...), elseDels...)
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if taken(p.Key) {
				return nil, nil, false
			}
			puts = append(puts, p.Key)
		}
	}
	return puts, dels, true
}

func (m *model) checkPlan(p *plan) error {
	for i, op := range p.ops {
		var err error
		switch {
		case p.inner[i] != nil:
			err = m.checkPlan(p.inner[i])
		case op.GetRequestPut() != nil:
			err = m.checkPut(op.GetRequestPut())
		case op.GetRequestRange() != nil:
			err = m.checkRevision(op.GetRequestRange().Revision)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *model) run(p *plan, revision int64) *pb.TxnResponse {
	// As in etcd, a nested transaction has an empty header.
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: p.holds}
	for i, op := range p.ops {
		r := &pb.ResponseOp{}
		switch {
		case p.inner[i] != nil:
			r.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: m.run(p.inner[i], revision)}
		case op.GetRequestPut() != nil:
			r.Response = &pb.ResponseOp_ResponsePut{
				ResponsePut: m.put(op.GetRequestPut(), revision),
			}
		case op.GetRequestDeleteRange() != nil:
			r.Response = &pb.ResponseOp_ResponseDeleteRange{
				ResponseDeleteRange: m.deleteRange(op.GetRequestDeleteRange(), revision),
			}
		default:
			got, err := m.rangeOf(op.GetRequestRange())
			if err != nil {
				panic(fmt.Sprint("a range that was checked failed: ", err))
			}
			r.Response = &pb.ResponseOp_ResponseRange{ResponseRange: got}
		}
		resp.Responses = append(resp.Responses, r)
	}
	return resp
}

// kept returns the number and logical size of the changes that are still readable.
func (m *model) kept() (records int, sizeBytes int64) {
	for i, c := range m.changes {
		superseded := false
		for _, later := range m.changes[i+1:] {
			superseded = superseded || (later.revision <= m.compacted &&
				bytes.Equal(later.kv.Key, c.kv.Key))
		}
		if superseded || (c.deletion && c.revision < m.compacted) {
			continue
		}
		records++
		sizeBytes += int64(len(c.kv.Key)) + int64(len(c.kv.Value)) + 64
	}
	return records, sizeBytes
}
