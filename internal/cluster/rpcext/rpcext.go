package rpcext

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// RequirePasswordKey is the gRPC metadata with which a client requests
// access.RequirePassword.
const RequirePasswordKey = "kvorum-require-password"

// RepairKey is the gRPC metadata that makes the Defragment RPC repair the database of a member. Its
// value is that member's ID in hexadecimal. Any member serves the request, because one whose
// database has failed cannot authenticate a client.
//
// The header of the response has the member's ID if it was repaired, and 0 if it needed no repair.
// etcd ignores the metadata, and defragments instead.
const RepairKey = "kvorum-repair"

const (
	// SnapshotClusterKey is the gRPC metadata that makes the root's Snapshot RPC return a logical
	// cluster. Its value is the ID in hexadecimal. etcd ignores it, so the client must
	// check the cluster ID in the header of the first response.
	SnapshotClusterKey = "kvorum-cluster"
	// SnapshotStaleKey is the metadata that accepts a copy which no quorum has confirmed.
	SnapshotStaleKey = "kvorum-stale"
)

// unconfirmedField extends etcd's SnapshotResponse. Other clients ignore the unknown field.
const unconfirmedField = 1000

// SetUnconfirmed records replica.Status.Unconfirmed in a message of a snapshot.
func SetUnconfirmed(piece *pb.SnapshotResponse, count int) {
	piece.ProtoReflect().SetUnknown(wire.AppendNumber(nil, unconfirmedField, uint64(count)))
}

// UnconfirmedOf returns the number of Raft log entries that the member may have applied before a
// crash, and that the snapshot with this message lacks.
func UnconfirmedOf(piece *pb.SnapshotResponse) (count uint64) {
	_ = wire.EachField(piece.ProtoReflect().GetUnknown(), func(f wire.Field) {
		if f.Number == unconfirmedField {
			count = f.Varint
		}
	})
	return count
}
