package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// draws is a source of random choices: a seeded generator or a fuzzer's input.
type draws interface {
	// IntN returns a number from 0 to n-1.
	IntN(n int) int
}

// byteDraws consumes one byte per draw, and returns 0 once the input is exhausted.
type byteDraws struct{ rest []byte }

func (d *byteDraws) IntN(n int) int {
	if len(d.rest) == 0 {
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return int(b) % n
}

// script runs a random workload against two stores and the model. The first store is the proposer
// of all entries. The second is a follower, which builds no results.
type script struct {
	t       *testing.T
	draws   draws
	model   *model
	stores  [2]*Store
	opts    [2]Options
	log     []group.Entry // starts at index 2
	sums    map[group.Index]string
	checked int
}

func newScript(t *testing.T, d draws) *script {
	s := &script{t: t, draws: d, model: newModel(), sums: make(map[group.Index]string)}
	for i := range s.stores {
		s.opts[i] = testOptions(vfs.NewMem())
		s.opts[i].LongKeys = []int{1, -1}[i] // the follower always uses BeginLong
		s.opts[i].IndexBytes = []int64{1, 4000, 0}[d.IntN(3)]
		s.stores[i] = mustCreate(t, s.opts[i])
	}
	if d.IntN(3) > 0 {
		upgrade := commands(t, upgradeTo(s.stores[0], level.Max))
		s.log = []group.Entry{{Index: 2, Term: 1, Commands: upgrade}}
		s.play(0, 0)
		s.play(1, 0)
	}
	return s
}

func (s *script) close() {
	for _, st := range s.stores {
		mustClose(s.t, st)
	}
}

// step performs one random action.
func (s *script) step() {
	switch n := s.draws.IntN(100); {
	case n < 50:
		s.apply()
	case n < 80:
		s.read()
	case n < 88:
		s.readTxn()
	case n < 90:
		s.stores[s.draws.IntN(2)].DropValueCache()
	case n < 92:
		mustFlush(s.t, s.stores[s.draws.IntN(2)])
	case n < 96:
		s.reopen(s.draws.IntN(2))
	default:
		s.transfer()
	}
}

func (s *script) fail(format string, args ...any) {
	s.t.Helper()
	text := fmt.Sprintf(format, args...)
	if len(text) > 4000 {
		text = text[:4000] + " ..."
	}
	s.t.Fatalf("at entry %d: %s", len(s.log)+1, text)
}

// apply applies a few entries in one Apply call.
func (s *script) apply() {
	first := len(s.log)
	var wants [][]want
	for range 1 + s.draws.IntN(3) {
		e := group.Entry{Index: group.Index(len(s.log) + 2), Term: 1}
		var w []want
		for range s.draws.IntN(4) {
			req, resp, err := s.request()
			e.Commands = append(e.Commands, commands(s.t, req)...)
			w = append(w, want{req, resp, err})
		}
		s.log, wants = append(s.log, e), append(wants, w)
	}
	entries := s.play(0, first)
	s.play(1, first)
	for i, e := range entries {
		for j, got := range e.Results {
			r, w := got.(*Result), wants[i][j]
			if err := sameResponse(r.Response, r.Err, w.resp, w.err); err != nil {
				s.fail("%v\n%v", w.req, err)
			}
			s.checked++
		}
	}
	if got, want := s.stores[0].Revision(), s.model.revision; got != want {
		s.fail("revision %d, want %d", got, want)
	}
	s.compareLeases()
	records, size := s.model.kept()
	if got := s.stores[0].LogicalBytes(); got != size {
		s.fail("%d logical bytes, want %d in %d records", got, size, records)
	}
	if s.draws.IntN(10) == 0 {
		if got := pruneAndCount(s.t, s.stores[s.draws.IntN(2)]); got != records {
			s.fail("%d records on disk, want %d", got, records)
		}
	}
}

// want is a request and the model's response to it.
type want struct {
	req  proto.Message
	resp proto.Message
	err  error
}

// play applies the log from an offset to one store in one Apply call, and compares the result with
// any earlier result at the same index.
func (s *script) play(i, from int) []group.Entry {
	entries := append([]group.Entry(nil), s.log[from:]...)
	for j := range entries {
		entries[j].Local = i == 0
	}
	if len(entries) == 0 {
		return nil
	}
	pos := testPosition
	pos.Index = entries[len(entries)-1].Index
	if err := s.stores[i].Apply(entries, pos); err != nil {
		s.fail("%v", err)
	}
	s.compare(i)
	return entries
}

func (s *script) compare(i int) {
	st := s.stores[i]
	index := st.Position().Index
	sum := fmt.Sprintf("revision %d compacted %d bytes %d hash %x keys %d", st.Revision(),
		st.CompactRevision(), st.LogicalBytes(), st.Hash(), st.Keys())
	if old, ok := s.sums[index]; ok && old != sum {
		s.fail("store %d at index %d: %s, but an earlier result was %s", i, index, sum, old)
	}
	s.sums[index] = sum
}

// compareLeases compares the leases of both stores, including their keys, with the model.
func (s *script) compareLeases() {
	for i, st := range s.stores {
		list := st.Leases()
		if len(list) != len(s.model.leases) {
			s.fail("store %d has leases %v, want %v", i, list, s.model.leases)
		}
		for _, l := range list {
			_, keys, _ := st.Lease(l.ID)
			l.GrantIndex = 0 // the model has no Raft log
			if want := s.model.leases[int64(l.ID)]; l != want ||
				!slices.Equal(keys, s.model.keysOf(int64(l.ID))) {
				s.fail("store %d has lease %+v with keys %q, want %+v with %q", i, l, keys, want,
					s.model.keysOf(int64(l.ID)))
			}
		}
	}
}

// reopen restarts a store and replays the entries that it had not flushed.
func (s *script) reopen(i int) {
	mustClose(s.t, s.stores[i])
	s.stores[i] = mustOpen(s.t, s.opts[i])
	index := s.stores[i].Position().Index
	if durable := s.stores[i].DurableIndex(); durable != index {
		s.fail("durable index %d after opening at %d", durable, index)
	}
	if index > 1 {
		s.compare(i)
	}
	s.play(i, int(index)-1)
}

// transfer sends a snapshot from one store to the other.
func (s *script) transfer() {
	from := s.draws.IntN(2)
	transfer(s.t, s.stores[from], s.stores[1-from])
	s.compare(1 - from)
}

func (s *script) read() {
	st := s.stores[s.draws.IntN(2)]
	req := s.rangeRequest()
	got, err := st.Range(context.Background(), req)
	want, wantErr := s.model.rangeOf(req)
	if err := sameResponse(got, err, want, wantErr); err != nil {
		s.fail("%v\n%v", req, err)
	}
	s.checked++
	if s.draws.IntN(4) == 0 {
		s.stream(st, req, want, wantErr)
	}
}

func (s *script) stream(st *Store, req *pb.RangeRequest, want *pb.RangeResponse, wantErr error) {
	all := &pb.RangeResponse{}
	err := st.RangeStream(context.Background(), req, func(r *pb.RangeStreamResponse) error {
		proto.Merge(all, r.RangeResponse)
		return nil
	})
	if err := sameResponse(all, err, want, wantErr); err != nil {
		s.fail("stream of %v\n%v", req, err)
	}
}

func (s *script) readTxn() {
	req := s.txn(2, true)
	if err := command.Check(&pb.InternalRaftRequest{Txn: req}); err != nil {
		return
	}
	got, err := s.stores[s.draws.IntN(2)].ReadTxn(context.Background(), req)
	want, wantErr := s.model.apply(&pb.InternalRaftRequest{Txn: req})
	if err := sameResponse(got, err, want, wantErr); err != nil {
		s.fail("%v\n%v", req, err)
	}
	s.checked++
}

var scriptKeys = []string{
	"a", "ab", "b", "b\x00", "b\x00\x00", "c\n", "\x00", "\xff", "\xff\xff",
	"long/" + strings.Repeat("k", 200),
}

var scriptValues = []string{
	"", "x", "y", "\x00\xff\n", "longer value", strings.Repeat("v", 700),
	strings.Repeat("\x00large", 1000),
}

func (s *script) key() []byte { return []byte(scriptKeys[s.draws.IntN(len(scriptKeys))]) }

func (s *script) end() []byte {
	switch s.draws.IntN(4) {
	case 0:
		return nil
	case 1:
		return []byte{0}
	}
	return s.key()
}

// revision returns a revision that is usually readable.
func (s *script) revision() int64 {
	if s.draws.IntN(2) == 0 {
		return 0
	}
	return s.model.revision + 1 - int64(s.draws.IntN(14))
}

func (s *script) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{Key: s.key(), RangeEnd: s.end(), Revision: s.revision()}
	if s.draws.IntN(2) == 0 {
		r.Limit = int64(s.draws.IntN(4))
	}
	if s.draws.IntN(2) == 0 {
		r.SortOrder = pb.RangeRequest_SortOrder(s.draws.IntN(3))
		r.SortTarget = pb.RangeRequest_SortTarget(s.draws.IntN(5))
	}
	if s.draws.IntN(4) == 0 {
		bounds := []*int64{
			&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision,
		}
		*bounds[s.draws.IntN(4)] = s.revision()
		*bounds[s.draws.IntN(4)] = s.revision()
	}
	r.KeysOnly = s.draws.IntN(4) == 0
	r.CountOnly = s.draws.IntN(6) == 0
	return r
}

func (s *script) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: s.key(), PrevKv: s.draws.IntN(3) == 0}
	switch s.draws.IntN(12) {
	case 0:
		r.IgnoreValue = true
	case 1:
		r.IgnoreLease, r.Value = true, []byte("lease is kept")
	case 2:
		r.Lease = s.leaseID()
	case 3:
		r.IgnoreValue, r.Value = true, []byte("x")
	case 4:
		r.IgnoreLease, r.Lease = true, 7
	default:
		if s.draws.IntN(3) == 0 {
			r.Lease = s.leaseID()
		}
		r.Value = []byte(scriptValues[s.draws.IntN(len(scriptValues))])
	}
	return r
}

func (s *script) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: s.key(), PrevKv: s.draws.IntN(2) == 0}
	if s.draws.IntN(3) == 0 {
		r.RangeEnd = s.end()
	}
	return r
}

// leaseID returns one of a few IDs, including a negative one and zero.
func (s *script) leaseID() int64 { return int64(s.draws.IntN(5)) - 1 }

// request generates a command and applies it to the model.
func (s *script) request() (*pb.InternalRaftRequest, proto.Message, error) {
	r := &pb.InternalRaftRequest{}
	switch n := s.draws.IntN(24); {
	case n < 9:
		r.Put = s.put()
	case n < 13:
		r.DeleteRange = s.deletion()
	case n < 18:
		r.Txn = s.txn(3, false)
	case n < 19:
		r.Compaction = &pb.CompactionRequest{
			Revision: s.model.revision + 1 - int64(s.draws.IntN(12)),
		}
	case n < 22:
		r.LeaseGrant = &pb.LeaseGrantRequest{
			ID: s.leaseID(), TTL: []int64{0, 1, 60, 9000000000, 9000000001}[s.draws.IntN(5)],
		}
	case n < 23:
		return s.leaderCommand()
	default:
		r.LeaseRevoke = &pb.LeaseRevokeRequest{ID: s.leaseID()}
	}
	resp, err := s.model.apply(r)
	return r, resp, err
}

// leaderCommand generates a leader-initiated command, usually in the entries' term.
func (s *script) leaderCommand() (*pb.InternalRaftRequest, proto.Message, error) {
	r, o := &pb.InternalRaftRequest{}, command.Extension{Term: 1}
	if s.draws.IntN(4) == 0 {
		o.Term = 7
	}
	if s.draws.IntN(2) == 0 {
		c := &pb.LeaseCheckpoint{ID: s.leaseID(), Remaining_TTL: int64(s.draws.IntN(3) * 40)}
		r.LeaseCheckpoint = &pb.LeaseCheckpointRequest{Checkpoints: []*pb.LeaseCheckpoint{c}}
	} else {
		o.Expired = []lease.ID{lease.ID(s.leaseID()), lease.ID(s.leaseID())}
	}
	command.SetExtension(r, o)
	if o.Term != 1 {
		return r, nil, ErrLeaderChanged
	}
	if r.LeaseCheckpoint == nil {
		resp, err := s.model.expire(o.Expired)
		return r, resp, err
	}
	resp, err := s.model.apply(r)
	return r, resp, err
}

func (s *script) txn(depth int, readOnly bool) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range s.draws.IntN(3) {
		r.Compare = append(r.Compare, s.compareOf())
	}
	for range s.draws.IntN(4) {
		r.Success = append(r.Success, s.op(depth, readOnly))
	}
	for range s.draws.IntN(3) {
		r.Failure = append(r.Failure, s.op(depth, readOnly))
	}
	return r
}

func (s *script) compareOf() *pb.Compare {
	c := &pb.Compare{
		Key: s.key(), Target: pb.Compare_CompareTarget(s.draws.IntN(5)),
		Result: pb.Compare_CompareResult(s.draws.IntN(4)),
	}
	if s.draws.IntN(3) == 0 {
		c.RangeEnd = s.end()
	}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: int64(s.draws.IntN(3))}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: s.revision()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: s.revision()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{
			Value: []byte(scriptValues[s.draws.IntN(len(scriptValues))]),
		}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: int64(s.draws.IntN(2))}
	}
	return c
}

func (s *script) op(depth int, readOnly bool) *pb.RequestOp {
	n := s.draws.IntN(10)
	if readOnly && n < 7 {
		n = 7
	}
	switch {
	case n < 4:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: s.put()}}
	case n < 7:
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: s.deletion()},
		}
	case n < 9 || depth == 1:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: s.rangeRequest()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: s.txn(depth-1, readOnly)}}
}

// TestAgainstModel checks random workloads against the model. It compares write results, all kinds
// of reads at all revisions, and sizes, including after restarts and snapshot transfers.
func TestAgainstModel(t *testing.T) {
	checked := 0
	for seed := range modelSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := newScript(t, rand.New(rand.NewPCG(seed, 0)))
			defer s.close()
			for range 150 {
				s.step()
			}
			checked += s.checked
		})
	}
	if checked < 130*int(modelSeeds) {
		t.Errorf("only %d responses were compared", checked)
	}
}

func FuzzAgainstModel(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 4 {
		b := make([]byte, 400)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		d := &byteDraws{bytes.Clone(data[:min(len(data), 2000)])}
		s := newScript(t, d)
		defer s.close()
		for len(d.rest) > 0 {
			s.step()
		}
	})
}
