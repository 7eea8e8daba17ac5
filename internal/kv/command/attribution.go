package command

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
)

// CauseOf returns the cause to record for the changes that a request makes. changesKeys is false
// for a request that cannot change any key, and therefore needs no attribution.
func CauseOf(req proto.Message) (cause attribution.Cause, changesKeys bool) {
	switch req := req.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest:
		return attribution.Request, true
	case *pb.LeaseRevokeRequest:
		return attribution.LeaseRevoked, true
	case *pb.InternalRaftRequest:
		if req.LeaseRevoke != nil {
			return attribution.LeaseRevoked, true
		}
		if ext, _ := ExtensionOf(req); len(ext.Expired) > 0 {
			return attribution.LeaseExpired, true
		}
		return attribution.Request, req.Put != nil || req.DeleteRange != nil || req.Txn != nil
	}
	return attribution.Request, false
}

// AttributionBytes returns the number of bytes that an attribution adds to a command.
func AttributionBytes(source []byte) int {
	if len(source) == 0 {
		return 0
	}
	return protowire.SizeTag(extAttribution) + protowire.SizeBytes(len(source))
}

// AppendAttribution adds an attribution to an encoded command, unless source is empty.
func AppendAttribution(command, source []byte) []byte {
	if len(source) == 0 {
		return command
	}
	command = protowire.AppendTag(command, extAttribution, protowire.BytesType)
	return protowire.AppendBytes(command, source)
}
