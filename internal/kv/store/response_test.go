package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// smallResponseBytes fits a few of the large values in storeOfLargeValues.
const smallResponseBytes = 100 << 10

// storeOfLargeValues returns a store with 20 values of 10 KiB under "big/" and 2,000 small ones
// under "small/". The keys under "old/" have large values up to revision 21.
func storeOfLargeValues(t *testing.T, responseBytes int64) *Store {
	opts := testOptions(vfs.NewMem())
	opts.ResponseBytes = responseBytes
	s := mustCreate(t, opts)
	t.Cleanup(func() { mustClose(t, s) })
	for _, group := range []struct {
		prefix     string
		keys, size int
	}{{"old/", 20, 10 << 10}, {"old/", 20, 1}, {"big/", 20, 10 << 10}, {"small/", 2000, 1}} {
		var puts []any
		for i := range group.keys {
			puts = append(puts, &pb.PutRequest{
				Key: fmt.Append(nil, group.prefix, i), Value: make([]byte, group.size),
			})
		}
		mustApply(t, s, puts...)
	}
	return s
}

func prefixRange(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}
}

func repeatedRange(req *pb.RangeRequest, n int) []*pb.RequestOp {
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: req}}
	return slices.Repeat([]*pb.RequestOp{op}, n)
}

// writeThen returns a transaction that writes a value of 10 KiB to "new" before ops.
func writeThen(ops []*pb.RequestOp) *pb.TxnRequest {
	put := &pb.PutRequest{Key: []byte("new"), Value: make([]byte, 10<<10)}
	return &pb.TxnRequest{Success: append([]*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: put}},
	}, ops...)}
}

func withSmallBudget(t *testing.T) context.Context {
	return budget.NewContext(t.Context(), budget.New(smallResponseBytes).NewReservation(1))
}

func TestResponsesAreCheckedBeforeTheyAreBuilt(t *testing.T) {
	s := storeOfLargeValues(t, 0)
	one := &pb.RangeRequest{Key: []byte("big/1")}
	limited, sorted, bare, past := prefixRange("big"), prefixRange("big"), prefixRange("big"),
		prefixRange("old")
	limited.Limit, bare.KeysOnly, past.Revision = 2, true, 21
	sorted.Limit, sorted.SortOrder = 1, pb.RangeRequest_DESCEND
	byValue := proto.CloneOf(sorted)
	byValue.SortTarget = pb.RangeRequest_VALUE
	compare := &pb.Compare{
		Key: []byte("big/"), RangeEnd: []byte("big0"), Target: pb.Compare_VALUE,
		TargetUnion: &pb.Compare_Value{Value: make([]byte, 10<<10)},
	}
	for name, test := range map[string]struct {
		req  proto.Message
		fits bool
	}{
		"large values":     {prefixRange("big"), false},
		"many keys":        {prefixRange("small"), false},
		"old values":       {past, false},
		"sorted":           {sorted, true},
		"sorted by value":  {byValue, false},
		"with a limit":     {limited, true},
		"keys only":        {bare, true},
		"one key, 4 times": {&pb.TxnRequest{Success: repeatedRange(one, 4)}, true},
		"one key, 5 times": {&pb.TxnRequest{Success: repeatedRange(one, 5)}, false},
		"a compare": {&pb.TxnRequest{
			Compare: []*pb.Compare{compare}, Failure: repeatedRange(one, 5),
		}, true},
		"a write, few reads":  {writeThen(repeatedRange(limited, 1)), true},
		"a write, many reads": {writeThen(repeatedRange(one, 9)), false},
		"its own write": {
			writeThen(repeatedRange(&pb.RangeRequest{Key: []byte("new")}, 9)), false,
		},
		"previous values": {&pb.DeleteRangeRequest{
			Key: []byte("big/"), RangeEnd: []byte("big0"), PrevKv: true,
		}, false},
	} {
		var err error
		ctx := withSmallBudget(t)
		get, isGet := test.req.(*pb.RangeRequest)
		txn, isTxn := test.req.(*pb.TxnRequest)
		switch {
		case isGet:
			_, err = s.Range(ctx, get)
		case isTxn && command.IsReadOnly(txn):
			_, err = s.ReadTxn(ctx, txn)
		case MayHaveLargeResponse(test.req):
			err = s.ReserveResponse(ctx, test.req)
		}
		if (test.fits && err != nil) || (!test.fits && !errors.Is(err, budget.ErrTooLarge)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestResponseLimitDoesNotChangeTheState(t *testing.T) {
	limited, unlimited := storeOfLargeValues(t, smallResponseBytes), storeOfLargeValues(t, 1<<30)
	deleteAll := &pb.DeleteRangeRequest{Key: []byte("big/"), RangeEnd: []byte("big0"), PrevKv: true}
	putAfterReads := writeThen(repeatedRange(prefixRange("big"), 3))
	slices.Reverse(putAfterReads.Success)
	for _, req := range []any{putAfterReads, deleteAll} {
		small := &pb.PutRequest{Key: []byte("small/1"), PrevKv: true}
		got, want := apply(t, limited, req, small), apply(t, unlimited, req, small)
		if got[0] != (Result{Omitted: true}) || want[0].Response == nil {
			t.Errorf("%T: got %+v", req, got[0])
		}
		if !proto.Equal(got[1].Response, want[1].Response) {
			t.Errorf("the next command: got %+v, want %+v", got[1], want[1])
		}
		if limited.Hash() != unlimited.Hash() || limited.Revision() != unlimited.Revision() {
			t.Errorf("%T: the states differ", req)
		}
	}
}
