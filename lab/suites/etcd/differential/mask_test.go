package differential

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maskHeaders sets the nonzero IDs and terms in all response headers of a message to 1. Revisions
// are kept. It removes leader_id, which etcd sends only from 3.8 on.
func maskHeaders(m protoreflect.Message) {
	if h, ok := m.Interface().(*pb.ResponseHeader); ok {
		maskHeader(h)
		return
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsMap() || field.Message() == nil:
		case field.IsList():
			for i := range v.List().Len() {
				maskHeaders(v.List().Get(i).Message())
			}
		default:
			maskHeaders(v.Message())
		}
		return true
	})
}

func maskHeader(h *pb.ResponseHeader) {
	h.ProtoReflect().SetUnknown(nil)
	for _, n := range []*uint64{&h.ClusterId, &h.MemberId, &h.RaftTerm} {
		if *n != 0 {
			*n = 1
		}
	}
}
