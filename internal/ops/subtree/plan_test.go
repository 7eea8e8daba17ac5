package subtree_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// fakeKV keeps the keys of every revision. afterRange, if set, runs after each range.
type fakeKV struct {
	revisions  []map[string]*mvccpb.KeyValue
	afterRange func()
	// denied is a key that may not be written.
	denied    string
	clusterID uint64
}

func newFakeKV(prefix string, n int) *fakeKV {
	f := &fakeKV{revisions: []map[string]*mvccpb.KeyValue{{}}}
	for i := range n {
		f.put(fmt.Sprintf("%s%03d", prefix, i), "v", 0)
	}
	return f
}

func (f *fakeKV) now() map[string]*mvccpb.KeyValue { return f.revisions[len(f.revisions)-1] }

func (f *fakeKV) put(key, value string, lease int64) {
	f.revisions = append(f.revisions, maps.Clone(f.now()))
	f.now()[key] = &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), Lease: lease,
		ModRevision: int64(len(f.revisions))}
}

func (f *fakeKV) remove(key string) {
	f.revisions = append(f.revisions, maps.Clone(f.now()))
	delete(f.now(), key)
}

func (f *fakeKV) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: int64(len(f.revisions))}}
	resp.Header.ClusterId = f.clusterID
	keys := f.now()
	if r.Revision > 0 {
		keys = f.revisions[r.Revision-1]
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key >= string(r.Key) && (key < string(r.RangeEnd) || string(r.RangeEnd) == "\x00") {
			if resp.Count++; resp.Count <= r.Limit {
				resp.Kvs = append(resp.Kvs, keys[key])
			}
		}
	}
	resp.More = resp.Count > r.Limit
	if f.afterRange != nil {
		f.afterRange()
	}
	return resp, nil
}

func (f *fakeKV) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if r.Success[0].GetRequestRange() != nil {
		resp := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: int64(len(f.revisions))}}
		for _, op := range r.Success {
			get, found := op.GetRequestRange(), &pb.RangeResponse{}
			keys := f.revisions[cmp.Or(get.Revision, resp.Header.Revision)-1]
			if kv := keys[string(get.Key)]; kv != nil {
				found.Kvs = append(found.Kvs, kv)
			}
			resp.Responses = append(resp.Responses,
				&pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: found}})
		}
		return resp, nil
	}
	if slices.ContainsFunc(r.Compare,
		func(c *pb.Compare) bool { return string(c.Key) == f.denied }) {
		return nil, errors.New("permission denied")
	}
	for _, c := range r.Compare {
		if f.now()[string(c.Key)].GetModRevision() != c.GetModRevision() {
			return &pb.TxnResponse{}, nil
		}
	}
	for _, op := range r.Success {
		if p := op.GetRequestPut(); p != nil {
			f.put(string(p.Key), string(p.Value), p.Lease)
		} else {
			f.remove(string(op.GetRequestDeleteRange().Key))
		}
	}
	header := &pb.ResponseHeader{Revision: int64(len(f.revisions))}
	return &pb.TxnResponse{Header: header, Succeeded: true}, nil
}

// DryRun fails as on etcd.
func (f *fakeKV) DryRun(context.Context, *keyspb.DryRunRequest) (*keyspb.DryRunResponse, error) {
	return nil, status.Error(codes.Unimplemented, "unknown service")
}

func (f *fakeKV) source() subtree.Source {
	return subtree.Source{
		KV: f, MaxBytes: 1 << 20, AuthEnabled: func() bool { return false },
		Limits: subtree.Limits{TxnOps: 20, RequestBytes: 1 << 20},
	}
}

func (f *fakeKV) apply(t *testing.T, p *subtree.Plan) (int, error) {
	schedule, err := f.source().Check(t.Context(), p)
	if err != nil {
		return 0, err
	}
	a := subtree.Applier{Source: f.source(), Execute: f.Txn}
	err = a.Apply(t.Context(), p, schedule)
	return a.Applied, err
}

func TestExportReadsOneRevision(t *testing.T) {
	f := newFakeKV("\xff", 100)
	f.afterRange = func() { f.put("\xff099", "changed", 0) }
	got, err := f.source().Export(t.Context(), "\xff", subtree.Moment{}, false)
	if err != nil || len(got.Entries) != 100 || string(got.Entries[99].Value) != "v" {
		t.Fatalf("got %q, %v", got.Entries, err)
	}
	_, err = subtree.Source{KV: f, MaxBytes: 1000}.Export(t.Context(), "", subtree.Moment{}, false)
	if !errors.Is(err, subtree.ErrTooLarge) {
		t.Errorf("above the limit: %v", err)
	}
}

func TestRenameStopsAtConcurrentChangeAndResumes(t *testing.T) {
	for name, interfere := range map[string]func(*fakeKV){
		"source updated":      func(f *fakeKV) { f.put("/a/025", "new", 0) },
		"source deleted":      func(f *fakeKV) { f.remove("/a/025") },
		"destination created": func(f *fakeKV) { f.put("/b/025", "v", 0) },
	} {
		f := newFakeKV("/a/", 50)
		o := subtree.CopyOptions{From: "/a/", To: "/b/", Rename: true}
		p, err := f.source().PlanCopy(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		interfere(f)
		want := f.now()["/a/025"].GetValue()
		if applied, err := f.apply(t, p); applied != 20 || !errors.Is(err, subtree.ErrConflict) {
			t.Fatalf("%s: %d applied, %v", name, applied, err)
		}
		if p, err = f.source().PlanCopy(t.Context(), o); err == nil {
			_, err = f.apply(t, p)
		}
		left, _ := f.source().Count(t.Context(), "/a/")
		if got := f.now()["/b/025"].GetValue(); err != nil || left > 0 || !slices.Equal(got, want) {
			t.Errorf("%s: %v, %d keys left, value %q, want %q", name, err, left, got, want)
		}
	}
}

func TestLeases(t *testing.T) {
	f := newFakeKV("/a/", 1)
	f.put("/a/lock", "x", 7)
	f.put("/a/session", "x", 8)
	if got, _ := f.source().Export(t.Context(), "/a/", subtree.Moment{}, false); got.Leased != 2 ||
		len(got.Entries) != 1 {
		t.Errorf("export: %+v", got)
	}
	file := subtree.File{Prefix: "/a/", Entries: []subtree.Entry{{Key: "session"}}}
	imported, _ := f.source().PlanImport(t.Context(), file, true)
	_, err := f.apply(t, imported)
	renamed, _ := f.source().PlanCopy(t.Context(),
		subtree.CopyOptions{From: "/a/", To: "/b/", Rename: true})
	_, err2 := f.apply(t, renamed)
	if err != nil || err2 != nil || len(f.now()) != 2 || f.now()["/b/lock"].GetLease() != 7 ||
		f.now()["/b/session"].GetLease() != 8 {
		t.Errorf("after pruning and renaming: %v, %v, %v", f.now(), err, err2)
	}
}

func TestBatchesRespectLimitsAndDeleteLast(t *testing.T) {
	f := newFakeKV("/a/", 30)
	file := subtree.File{Prefix: "/a/"}
	for i := range 30 {
		file.Entries = append(file.Entries,
			subtree.Entry{Key: fmt.Sprint("k", i), Value: []byte(strings.Repeat("x", 100*i))})
	}
	p, err := f.source().PlanImport(t.Context(), file, true)
	if err != nil {
		t.Fatal(err)
	}
	var order string
	s := f.source()
	s.Limits = subtree.Limits{TxnOps: 8, RequestBytes: 5000}
	err = s.EachBatch(t.Context(), p, subtree.Schedule{}, func(b subtree.Batch) error {
		txn := b.Txn()
		if len(txn.Success) > 8 || len(txn.Compare) > 8 || proto.Size(txn) > 5000 {
			t.Errorf("%d operations in %d bytes", len(txn.Success), proto.Size(txn))
		}
		for _, op := range txn.Success {
			order += map[bool]string{true: "p", false: "d"}[op.GetRequestPut() != nil]
		}
		return nil
	})
	if err != nil || order != strings.Repeat("p", 30)+strings.Repeat("d", 30) {
		t.Errorf("order of puts and deletions: %s", order)
	}
}

func TestOnlyTheLargestTrialHasValues(t *testing.T) {
	f := newFakeKV("/a/", 70)
	f.put("/a/045", strings.Repeat("x", 1000), 0)
	p, _ := f.source().PlanCopy(t.Context(), subtree.CopyOptions{From: "/a/", To: "/b/"})
	schedule, _ := f.source().Check(t.Context(), p)
	var hasValues []bool
	a := subtree.Applier{
		Source: f.source(),
		Execute: func(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
			hasValues = append(hasValues, len(txn.Success[0].GetRequestPut().Value) > 0)
			return f.Txn(ctx, txn)
		},
	}
	err := a.Apply(t.Context(), p, schedule)
	if got := fmt.Sprint(hasValues); err != nil ||
		got != "[false false false false true true true true true]" {
		t.Errorf("four trials, the largest again, and four transactions: %s, %v", got, err)
	}
}

func TestDeniedKeyStopsCopyBeforeFirstWrite(t *testing.T) {
	f := newFakeKV("/a/", 50)
	f.denied = "/b/049"
	p, _ := f.source().PlanCopy(t.Context(), subtree.CopyOptions{From: "/a/", To: "/b/"})
	if _, err := f.apply(t, p); err == nil || len(f.now()) != 50 {
		t.Errorf("%v, and there are %d keys", err, len(f.now()))
	}
}

func TestInterruptedTrialIsNoUnknownOutcome(t *testing.T) {
	f := newFakeKV("/a/", 50)
	p, _ := f.source().PlanCopy(t.Context(), subtree.CopyOptions{From: "/a/", To: "/b/"})
	schedule, _ := f.source().Check(t.Context(), p)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	unknown := errors.New("the write may or may not have been applied")
	a := subtree.Applier{Source: f.source()}
	a.Execute = func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
		interrupt()
		return nil, unknown
	}
	err := a.Apply(ctx, p, schedule)
	if !errors.Is(err, context.Canceled) || errors.Is(err, unknown) {
		t.Errorf("got %v", err)
	}
}

// The printed undo would lack a transaction that an interruption has abandoned.
func TestInterruptionWaitsForTheTransactionInFlight(t *testing.T) {
	f := newFakeKV("/a/", 50)
	p, _ := f.source().PlanCopy(t.Context(), subtree.CopyOptions{From: "/a/", To: "/b/"})
	schedule, _ := f.source().Check(t.Context(), p)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	a := subtree.Applier{
		Source: f.source(),
		Execute: func(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
			resp, _ := f.Txn(ctx, txn)
			if resp.Succeeded {
				interrupt()
			}
			return resp, ctx.Err()
		},
	}
	err := a.Apply(ctx, p, schedule)
	if !errors.Is(err, context.Canceled) || a.Applied != len(f.now())-50 || a.Applied == 50 {
		t.Errorf("%d changes are counted, and %d applied: %v", a.Applied, len(f.now())-50, err)
	}
}
