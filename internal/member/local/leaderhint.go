package local

import (
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// leaderIDField is the number of leader_id in etcdserverpb.ResponseHeader.
const leaderIDField = 5

// LeaderHint adds etcd 3.8's leader_id to response headers, and allocates only when the leader has
// changed. The zero value is ready, and safe for concurrent use.
//
// The generated types of etcd 3.7 lack the field, so a header carries it as an unknown field. A
// client with newer types decodes it. Older clients and JSON encoders ignore it.
type LeaderHint struct{ last atomic.Pointer[encodedLeader] }

type encodedLeader struct {
	leader uint64
	// field is shared by all headers. It has no spare capacity, so an append copies it.
	field []byte
}

// Set replaces the unknown fields of h with leader_id. A leader of 0, for unknown, is omitted.
func (e *LeaderHint) Set(h *pb.ResponseHeader, leader uint64) {
	last := e.last.Load()
	if last == nil || last.leader != leader {
		last = &encodedLeader{leader: leader}
		if leader != 0 {
			tag := protowire.AppendTag(nil, leaderIDField, protowire.VarintType)
			last.field = slices.Clip(protowire.AppendVarint(tag, leader))
		}
		e.last.Store(last)
	}
	h.ProtoReflect().SetUnknown(last.field)
}
