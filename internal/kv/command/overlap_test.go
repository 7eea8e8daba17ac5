package command

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// overlapKeys is the oracle's key universe. It has a key between and around any two span bounds.
var overlapKeys = []string{"a", "a\x00", "b", "b\x00", "c", "c\x00", "d", "d\x00", "e", "e\x00"}

// naiveOverlap is a reference implementation of checkOverlap that uses sets of keys instead of
// spans.
func naiveOverlap(ops []*pb.RequestOp) (puts, dels map[string]bool, ok bool) {
	puts, dels = make(map[string]bool), make(map[string]bool)
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			for _, key := range overlapKeys {
				if naiveCovers(d, key) {
					dels[key] = true
				}
			}
		}
	}
	for _, op := range ops {
		txn := op.GetRequestTxn()
		if txn == nil {
			continue
		}
		here := make(map[string]bool)
		var deleted []map[string]bool
		for _, list := range [][]*pb.RequestOp{txn.Success, txn.Failure} {
			p, d, ok := naiveOverlap(list)
			if !ok {
				return nil, nil, false
			}
			for key := range p {
				here[key] = true
			}
			deleted = append(deleted, d)
		}
		for key := range here {
			if puts[key] || dels[key] {
				return nil, nil, false
			}
			puts[key] = true
		}
		for _, d := range deleted {
			for key := range d {
				dels[key] = true
			}
		}
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if key := string(p.Key); puts[key] || dels[key] {
				return nil, nil, false
			} else {
				puts[key] = true
			}
		}
	}
	return puts, dels, true
}

func naiveCovers(d *pb.DeleteRangeRequest, key string) bool {
	k := []byte(key)
	switch {
	case len(d.RangeEnd) == 0:
		return bytes.Equal(k, d.Key)
	case bytes.Equal(d.RangeEnd, []byte{0}):
		return bytes.Compare(k, d.Key) >= 0
	}
	return bytes.Compare(k, d.Key) >= 0 && bytes.Compare(k, d.RangeEnd) < 0
}

func overlapOps(d draws, depth int) []*pb.RequestOp {
	key := func() string { return overlapKeys[d.IntN(len(overlapKeys))] }
	var ops []*pb.RequestOp
	for range d.IntN(5) {
		switch n := d.IntN(8); {
		case n < 3:
			ops = append(ops, opPut(put(key(), "")))
		case n < 4:
			ops = append(ops, opDelete(key(), ""))
		case n < 5:
			ops = append(ops, opDelete(key(), "\x00"))
		case n < 7 || depth == 0:
			ops = append(ops, opDelete(key(), key()))
		default:
			ops = append(ops,
				opTxn(&pb.TxnRequest{
					Success: overlapOps(d, depth-1), Failure: overlapOps(d, depth-1),
				}))
		}
	}
	return ops
}

func checkAgainstNaiveOverlap(t *testing.T, d draws) (rejected bool) {
	txn := &pb.TxnRequest{Success: overlapOps(d, 3)}
	err := Check(&pb.InternalRaftRequest{Txn: txn})
	_, _, ok := naiveOverlap(txn.Success)
	if err != nil && !errors.Is(err, ErrDuplicateKey) || ok != (err == nil) {
		t.Fatalf("%v: %v, but the oracle allows it: %v", txn, err, ok)
	}
	return err != nil
}

// TestOverlapAgainstKeySets checks the duplicate-key rule against naiveOverlap.
func TestOverlapAgainstKeySets(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 7))
	rejected, allowed := 0, 0
	for range 50000 {
		if checkAgainstNaiveOverlap(t, rng) {
			rejected++
		} else {
			allowed++
		}
	}
	if rejected < 5000 || allowed < 5000 {
		t.Errorf("%d rejected, %d allowed", rejected, allowed)
	}
}

func FuzzValidate(f *testing.F) {
	f.Add([]byte{3, 5, 0, 4, 0, 2})
	f.Add([]byte{4, 7, 2, 0, 1, 5, 1, 3, 0, 2})
	f.Fuzz(func(t *testing.T, data []byte) {
		checkAgainstNaiveOverlap(t, &byteDraws{bytes.Clone(data[:min(len(data), 500)])})
	})
}

// BenchmarkOverlap validates a 660 KB request that consists of deletes in nested transactions, in
// descending key order.
func BenchmarkOverlap(b *testing.B) {
	const wide = 39 // three levels of this width are within a member's operation limit
	left := wide * wide * wide
	var list func(depth int) []*pb.RequestOp
	list = func(depth int) (ops []*pb.RequestOp) {
		for range wide {
			if depth > 0 {
				ops = append(ops, opTxn(&pb.TxnRequest{Success: list(depth - 1)}))
				continue
			}
			left--
			ops = append(ops, opDelete(fmt.Sprintf("%05d", left), ""))
		}
		return ops
	}
	req := &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: list(2)}}
	for b.Loop() {
		if err := Check(req); err != nil {
			b.Fatal(err)
		}
	}
}
