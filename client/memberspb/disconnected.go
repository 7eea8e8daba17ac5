package memberspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// disconnectedField is a packed repeated uint64 field that Kvorum adds to etcd's StatusResponse.
const disconnectedField protowire.Number = 127

// SetDisconnected attaches the IDs of the members to which the responding member has no connection.
func SetDisconnected(s *pb.StatusResponse, ids []uint64) {
	if len(ids) == 0 {
		return
	}
	var packed []byte
	for _, id := range ids {
		packed = protowire.AppendVarint(packed, id)
	}
	wire.AddUnknown(s, disconnectedField, packed)
}

// DisconnectedOf returns the IDs attached by SetDisconnected.
func DisconnectedOf(s *pb.StatusResponse) (ids []uint64) {
	for packed := wire.Unknown(s, disconnectedField); ; {
		id, n := protowire.ConsumeVarint(packed)
		if n < 0 {
			return ids
		}
		ids, packed = append(ids, id), packed[n:]
	}
}
