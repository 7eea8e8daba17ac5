package local

import (
	"encoding/hex"
	"math"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func TestSetFollowsTheLeader(t *testing.T) {
	var e LeaderHint
	h := &pb.ResponseHeader{RaftTerm: 2}
	for _, c := range []struct {
		leader uint64
		want   string
	}{
		{7, "20022807"}, {7, "20022807"}, {0, "2002"},
		{math.MaxUint64, "200228ffffffffffffffffff01"},
	} {
		e.Set(h, c.leader)
		if got, err := proto.Marshal(h); err != nil || hex.EncodeToString(got) != c.want {
			t.Errorf("leader %d: got %x, %v, want %s", c.leader, got, err, c.want)
		}
	}
}

func TestSetDoesNotAllocate(t *testing.T) {
	var e LeaderHint
	h := new(pb.ResponseHeader)
	if n := testing.AllocsPerRun(100, func() { h.Reset(); e.Set(h, 7) }); n != 0 {
		t.Errorf("got %v allocations for each header", n)
	}
}
