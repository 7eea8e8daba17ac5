package memberspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// warningField is a string field that Kvorum adds to etcd's StatusResponse. It is separate from
// etcd's errors field, because cluster operators treat a member that has errors as unhealthy.
const warningField protowire.Number = 103

// SetWarning attaches a problem that does not keep the member from serving requests.
func SetWarning(s *pb.StatusResponse, text string) {
	wire.AddUnknown(s, warningField, []byte(text))
}

// WarningOf returns the text attached by SetWarning, or "" if there is none.
func WarningOf(s *pb.StatusResponse) string {
	return string(wire.Unknown(s, warningField))
}
