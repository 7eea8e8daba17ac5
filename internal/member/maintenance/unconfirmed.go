package maintenance

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// unconfirmedField extends etcd's SnapshotResponse. Other clients ignore the unknown field.
const unconfirmedField = 1000

// setUnconfirmed records replica.Status.Unconfirmed in a message of a snapshot.
func setUnconfirmed(piece *pb.SnapshotResponse, count int) {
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
