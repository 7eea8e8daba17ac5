package keyspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// attributionField is a field that Kvorum adds to two of etcd's messages. In a WatchCreateRequest,
// it is empty and requests attribution. In an Event, it holds an Attribution.
const attributionField protowire.Number = 100

// The values of Attribution.Cause.
const (
	CauseLeaseRevoked = "lease_revoked"
	CauseLeaseExpired = "lease_expired"
)

// RequestAttribution makes the events of a watch carry their attribution; see AttributionOf. etcd
// and older Kvorum releases ignore the request.
func RequestAttribution(r *pb.WatchCreateRequest) {
	wire.AddUnknown(r, attributionField, nil)
}

// RequestsAttribution reports whether RequestAttribution was called for r.
func RequestsAttribution(r *pb.WatchCreateRequest) bool {
	return wire.Unknown(r, attributionField) != nil
}

// AppendAttribution appends a to an encoded mvccpb.Event. It appends nothing if a is nil or holds
// invalid UTF-8.
func AppendAttribution(event []byte, a *Attribution) []byte {
	body, err := proto.Marshal(a)
	if a == nil || err != nil {
		return event
	}
	event = protowire.AppendTag(event, attributionField, protowire.BytesType)
	return protowire.AppendBytes(event, body)
}

// AttributionOf returns the attribution of a watch event, or nil if it is unknown.
func AttributionOf(e *mvccpb.Event) *Attribution {
	body := wire.Unknown(e, attributionField)
	a := new(Attribution)
	if body == nil || proto.Unmarshal(body, a) != nil {
		return nil
	}
	return a
}
