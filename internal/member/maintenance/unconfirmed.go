package maintenance

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// unconfirmedField extends etcd's SnapshotResponse. Other clients ignore the unknown field.
const unconfirmedField = 1000

// setUnconfirmed records replica.Status.Unconfirmed in a message of a snapshot.
func setUnconfirmed(piece *pb.SnapshotResponse, count int) {
	if count > 0 {
		tag := protowire.AppendTag(nil, unconfirmedField, protowire.VarintType)
		piece.ProtoReflect().SetUnknown(protowire.AppendVarint(tag, uint64(count)))
	}
}

// UnconfirmedOf returns the number of Raft log entries that the member may have applied before a
// crash, and that the snapshot with this message lacks.
func UnconfirmedOf(piece *pb.SnapshotResponse) uint64 {
	unknown := piece.ProtoReflect().GetUnknown()
	for len(unknown) > 0 {
		number, kind, size := protowire.ConsumeField(unknown)
		if size < 0 {
			break
		}
		if number == unconfirmedField && kind == protowire.VarintType {
			count, _ := protowire.ConsumeVarint(unknown[protowire.SizeTag(number):])
			return count
		}
		unknown = unknown[size:]
	}
	return 0
}
