package differential

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// TestRandomScripts sends seeded random requests over a few keys, so that deletes, overwrites,
// compactions and historical reads interact.
func TestRandomScripts(t *testing.T) {
	seeds, length := 10, 1000
	if testing.Short() {
		seeds, length = 3, 500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			compare(t, func(s *script) {
				g := generator{rand.New(rand.NewPCG(uint64(seed), 0)), s.base, anyEnd}
				for i := range length {
					s.call(g.request(int64(i)))
				}
				s.call(everything())
			})
		})
	}
}

// generator generates random requests. They depend only on the seed, never on responses, so both
// sides get the same ones.
type generator struct {
	*rand.Rand
	base int64
	ends []string // range ends
}

// anyEnd includes range ends that sort before most keys.
var anyEnd = []string{"b", "c", "d", "\x00", "\xff\xff", "bb"}

func (g generator) key() []byte {
	return []byte([]string{"a", "b", "b\x00", "bb", "c", "d", "\xff", "\x00"}[g.IntN(8)])
}

func (g generator) end() []byte {
	if g.IntN(2) == 0 {
		return nil
	}
	return []byte(g.ends[g.IntN(len(g.ends))])
}

// revision usually returns 0, and otherwise a revision that may be compacted, available or in the
// future after the given number of steps.
func (g generator) revision(steps int64) int64 {
	if g.IntN(3) > 0 {
		return 0
	}
	return g.base - 2 + g.Int64N(steps*3/4+6)
}

func (g generator) get(steps int64) *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key: g.key(), RangeEnd: g.end(), Revision: g.revision(steps),
		Limit:      max(0, int64(g.IntN(6)-2)),
		SortOrder:  pb.RangeRequest_SortOrder(g.IntN(3)),
		SortTarget: pb.RangeRequest_SortTarget(g.IntN(5)),
		KeysOnly:   g.IntN(6) == 0, CountOnly: g.IntN(8) == 0, Serializable: g.IntN(5) == 0,
	}
	if g.IntN(6) == 0 {
		r.MinModRevision = g.base + g.Int64N(steps+1)
	}
	if g.IntN(6) == 0 {
		r.MaxCreateRevision = g.base + g.Int64N(steps+1)
	}
	return r
}

func (g generator) put() *pb.PutRequest {
	return &pb.PutRequest{
		Key: g.key(), Value: fmt.Appendf(nil, "%c%x", 'a'+g.IntN(26), g.IntN(1<<20)),
		PrevKv: g.IntN(3) == 0,
	}
}

func (g generator) del() *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: g.key(), RangeEnd: g.end(), PrevKv: g.IntN(3) == 0}
}

// delBounded returns a delete for a transaction. It avoids open-ended ranges, which etcd's
// duplicate key check ignores.
func (g generator) delBounded() *pb.DeleteRangeRequest {
	r := g.del()
	if string(r.RangeEnd) == "\x00" {
		r.RangeEnd = nil
	}
	return r
}

func (g generator) compare(steps int64) *pb.Compare {
	c := &pb.Compare{Key: g.key(), Result: pb.Compare_CompareResult(g.IntN(4))}
	if g.IntN(4) == 0 {
		c.RangeEnd = g.end()
	}
	switch g.IntN(4) {
	case 0:
		c.Target, c.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: int64(g.IntN(3))}
	case 1:
		c.Target, c.TargetUnion = pb.Compare_CREATE,
			&pb.Compare_CreateRevision{CreateRevision: g.base + g.Int64N(steps+1)}
	case 2:
		c.Target, c.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: g.base +
			g.Int64N(steps+1)}
	default:
		c.Target, c.TargetUnion = pb.Compare_VALUE, &pb.Compare_Value{
			Value: []byte{byte('a' + g.IntN(26))},
		}
	}
	return c
}

func (g generator) ops(steps int64, depth int) (out []*pb.RequestOp) {
	for range g.IntN(4) {
		switch n := g.IntN(8); {
		case n < 3:
			out = append(out, opPut(g.put()))
		case n < 5:
			out = append(out, opDel(g.delBounded()))
		case n < 7 || depth == 0:
			out = append(out, opGet(g.get(steps)))
		default:
			out = append(out, opTxn(g.txn(steps, depth-1)))
		}
	}
	return out
}

func (g generator) txn(steps int64, depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.ops(steps, depth), Failure: g.ops(steps, depth)}
	for range g.IntN(3) {
		r.Compare = append(r.Compare, g.compare(steps))
	}
	return r
}

// request returns a random request for a step.
func (g generator) request(steps int64) proto.Message {
	switch n := g.IntN(100); {
	case n < 35:
		return g.put()
	case n < 60:
		return g.get(steps)
	case n < 75:
		return g.del()
	case n < 98:
		return g.txn(steps, 2)
	default:
		return &pb.CompactionRequest{
			Revision: g.base + g.Int64N(steps+1)/2, Physical: g.IntN(2) == 0,
		}
	}
}
