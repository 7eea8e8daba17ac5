package keyspb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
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
	b := protowire.AppendTag(r.ProtoReflect().GetUnknown(), attributionField, protowire.BytesType)
	r.ProtoReflect().SetUnknown(protowire.AppendBytes(b, nil))
}

// RequestsAttribution reports whether RequestAttribution was called for r.
func RequestsAttribution(r *pb.WatchCreateRequest) bool {
	_, found := findField(r.ProtoReflect().GetUnknown())
	return found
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
	body, found := findField(e.ProtoReflect().GetUnknown())
	a := new(Attribution)
	if !found || proto.Unmarshal(body, a) != nil {
		return nil
	}
	return a
}

// findField returns the value of attributionField in an encoded message.
func findField(b []byte) (value []byte, found bool) {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return nil, false
		}
		if number == attributionField && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ = protowire.ConsumeBytes(b[tag:])
			return value, true
		}
		b = b[n:]
	}
	return nil, false
}
