package memberspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// versionField is a string field that Kvorum adds to etcd's StatusResponse to report the Kvorum
// version. etcd's version field holds the API version, which clients use to detect features.
const versionField protowire.Number = 101

// SetVersion attaches the Kvorum version to a status response.
func SetVersion(s *pb.StatusResponse, version string) {
	wire.AddUnknown(s, versionField, []byte(version))
}

// VersionOf returns the version attached by SetVersion. It returns "" for etcd and for Kvorum
// releases that predate the field.
func VersionOf(s *pb.StatusResponse) string {
	return string(wire.Unknown(s, versionField))
}
