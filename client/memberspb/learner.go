package memberspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// learnsField is a bool field that Kvorum adds to etcd's Member message. It marks a member that was
// added as a voter but is still catching up as a learner. is_learner is false for such a member, so
// clients that do not know this field see what etcd would report.
const learnsField protowire.Number = 100

// SetLearns marks m as a learner awaiting automatic promotion, without setting IsLearner.
func SetLearns(m *pb.Member) {
	b := protowire.AppendTag(m.ProtoReflect().GetUnknown(), learnsField, protowire.VarintType)
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(b, 1))
}

// Learns reports whether m is a learner, either explicitly or pending automatic promotion.
func Learns(m *pb.Member) bool {
	return m.GetIsLearner() || wire.HasUnknown(m, learnsField)
}
