package command

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// deepTxn returns a transaction nested to the given depth. The outermost one has depth 1.
func deepTxn(depth int) *pb.TxnRequest {
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{opPut(put("deep", "down"))}}
	for range depth - 1 {
		txn = &pb.TxnRequest{Success: []*pb.RequestOp{opTxn(txn)}}
	}
	return txn
}

func wideTxn(ops int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for range ops {
		txn.Success = append(txn.Success, opRange(&pb.RangeRequest{Key: []byte("k")}))
	}
	return txn
}

func then(ops ...*pb.RequestOp) *pb.RequestOp { return opTxn(&pb.TxnRequest{Success: ops}) }

func thenElse(a, b *pb.RequestOp) *pb.RequestOp {
	return opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{a}, Failure: []*pb.RequestOp{b}})
}

func TestValidate(t *testing.T) {
	a, b := opPut(put("a", "1")), opPut(put("b", "1"))
	for name, c := range map[string]struct {
		ops  []*pb.RequestOp
		want error
	}{
		"two keys":      {[]*pb.RequestOp{a, b}, nil},
		"one key twice": {[]*pb.RequestOp{a, b, a}, ErrDuplicateKey},
		"put and delete": {
			[]*pb.RequestOp{a, opDelete("a", "")}, ErrDuplicateKey,
		},
		"delete and put": {
			[]*pb.RequestOp{opDelete("a", ""), a}, ErrDuplicateKey,
		},
		"put in a deleted range": {
			[]*pb.RequestOp{b, opDelete("a", "c")}, ErrDuplicateKey,
		},
		"put at the end of a deleted range": {[]*pb.RequestOp{b, opDelete("a", "b")}, nil},
		"put above an open deleted range": {
			[]*pb.RequestOp{b, opDelete("a", "\x00")}, ErrDuplicateKey,
		},
		"put below an open deleted range":   {[]*pb.RequestOp{a, opDelete("b", "\x00")}, nil},
		"an inverted range deletes nothing": {[]*pb.RequestOp{b, opDelete("c", "a")}, nil},
		"deletions may overlap": {
			[]*pb.RequestOp{opDelete("a", "c"), opDelete("b", "d")}, nil,
		},
		"nested":                               {[]*pb.RequestOp{a, then(a)}, ErrDuplicateKey},
		"both branches, of which one is taken": {[]*pb.RequestOp{thenElse(a, a)}, nil},
		"both branches and outside": {
			[]*pb.RequestOp{thenElse(b, a), a}, ErrDuplicateKey,
		},
		"two nested": {[]*pb.RequestOp{then(a), then(a)}, ErrDuplicateKey},
		"deleted in one, put in the next": {
			[]*pb.RequestOp{then(opDelete("a", "")), then(a)}, ErrDuplicateKey,
		},
		"deleted inside, put outside": {
			[]*pb.RequestOp{a, then(then(opDelete("a", "b")))}, ErrDuplicateKey,
		},
		"three spans joined by a fourth": {
			[]*pb.RequestOp{
				opDelete("a", "b"), opDelete("c", "d"), opDelete("e", "f"), opDelete("b", "e"),
				opPut(put("d", "")),
			}, ErrDuplicateKey,
		},
		"an empty operation": {[]*pb.RequestOp{{}}, ErrInvalidRequest},
		"a nil operation":    {[]*pb.RequestOp{nil}, ErrInvalidRequest},
		"an operation without its request": {
			[]*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{}}}, ErrInvalidRequest,
		},
		"an empty key":             {[]*pb.RequestOp{opRange(&pb.RangeRequest{})}, ErrEmptyKey},
		"a delete of an empty key": {[]*pb.RequestOp{opDelete("", "")}, ErrEmptyKey},
		"an unknown order": {
			[]*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("a"), SortOrder: 3})},
			ErrInvalidSortOption,
		},
		"an unknown target": {
			[]*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("a"), SortTarget: 5})},
			ErrInvalidSortOption,
		},
		"a value and ignore_value": {
			[]*pb.RequestOp{
				opPut(&pb.PutRequest{Key: []byte("a"), IgnoreValue: true, Value: []byte("v")}),
			}, ErrValueProvided,
		},
		"a lease and ignore_lease": {
			[]*pb.RequestOp{opPut(&pb.PutRequest{Key: []byte("a"), IgnoreLease: true, Lease: 1})},
			ErrLeaseProvided,
		},
	} {
		for branch, txn := range map[string]*pb.TxnRequest{
			"then": {Success: c.ops}, "else": {Failure: c.ops},
			"nested": {Success: []*pb.RequestOp{then(c.ops...)}},
		} {
			if got := Check(&pb.InternalRaftRequest{Txn: txn}); !errors.Is(got, c.want) {
				t.Errorf("%s, %s: %v, want %v", name, branch, got, c.want)
			}
		}
	}
	if got := Check(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{}},
	}}); !errors.Is(got, ErrEmptyKey) {
		t.Errorf("a compare without a key: %v", got)
	}
}

// TestLimitsOfTransactions checks each limit at its maximum and one above it.
func TestLimitsOfTransactions(t *testing.T) {
	for _, c := range []struct {
		name string
		txn  *pb.TxnRequest
		want error
	}{
		{"deepest", deepTxn(maxTxnDepth), nil},
		{"too deep", deepTxn(maxTxnDepth + 1), ErrTooDeep},
		{"widest", wideTxn(maxTxnOpsTotal), nil},
		{"too wide", wideTxn(maxTxnOpsTotal + 1), ErrTooManyOps},
		{
			"too wide in all",
			&pb.TxnRequest{
				Success: []*pb.RequestOp{
					opTxn(wideTxn(maxTxnOpsTotal / 2)), opTxn(wideTxn(maxTxnOpsTotal / 2)),
				},
			}, ErrTooManyOps,
		},
	} {
		if got := Check(&pb.InternalRaftRequest{Txn: c.txn}); !errors.Is(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestIsReadOnly(t *testing.T) {
	read, write := opRange(&pb.RangeRequest{Key: []byte("a")}), opPut(put("a", ""))
	for name, c := range map[string]struct {
		txn  *pb.TxnRequest
		want bool
	}{
		"nothing": {&pb.TxnRequest{}, true},
		"reads": {
			&pb.TxnRequest{
				Success: []*pb.RequestOp{read, then(read)}, Failure: []*pb.RequestOp{read},
			}, true,
		},
		"a write":        {&pb.TxnRequest{Success: []*pb.RequestOp{write}}, false},
		"a write else":   {&pb.TxnRequest{Failure: []*pb.RequestOp{write}}, false},
		"a nested write": {&pb.TxnRequest{Failure: []*pb.RequestOp{thenElse(read, write)}}, false},
		"no request":     {&pb.TxnRequest{Success: []*pb.RequestOp{{}}}, false},
	} {
		if got := IsReadOnly(c.txn); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
