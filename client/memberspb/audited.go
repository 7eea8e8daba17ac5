package memberspb

import (
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// auditedField is a string field, "true" or "false", that Kvorum adds to etcd's StatusResponse.
const auditedField protowire.Number = 140

// SetAudited attaches whether the member writes an audit log.
func SetAudited(s *pb.StatusResponse, audited bool) {
	wire.AddUnknown(s, auditedField, []byte(strconv.FormatBool(audited)))
}

// AuditedOf returns the value attached by SetAudited. ok is false for etcd and for Kvorum releases
// that predate the field.
func AuditedOf(s *pb.StatusResponse) (audited, ok bool) {
	audited, err := strconv.ParseBool(string(wire.Unknown(s, auditedField)))
	return audited, err == nil
}
