package memberspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// machineField is a bool field that Kvorum adds to MemberAddRequest. Programs that do not know it
// ignore it.
const machineField protowire.Number = 103

// SetAddsMachine marks a request that adds a permanent learner to host logical clusters. The
// limit of --max-learners does not apply to it.
func SetAddsMachine(req *pb.MemberAddRequest) {
	b := protowire.AppendTag(req.ProtoReflect().GetUnknown(), machineField, protowire.VarintType)
	req.ProtoReflect().SetUnknown(protowire.AppendVarint(b, 1))
}

// AddsMachine reports whether SetAddsMachine has marked the request.
func AddsMachine(req *pb.MemberAddRequest) bool {
	return wire.HasUnknown(req, machineField)
}
