package command

import (
	"fmt"
	"reflect"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Numbers of the InternalRaftRequest fields that this package encodes and decodes by hand.
const (
	putField     protowire.Number = 4
	deleteField  protowire.Number = 5
	txnField     protowire.Number = 6
	compactField protowire.Number = 7
	revokeField  protowire.Number = 9
	headerField  protowire.Number = 100
)

// Decode decodes a client's request. It is like proto.Unmarshal, except that keys and values may
// alias wire, and into must be empty.
func Decode(wire []byte, into proto.Message) error {
	read := false
	switch into := into.(type) {
	case *pb.PutRequest:
		read = readPut(wire, into)
	case *pb.TxnRequest:
		read = new(txnStorage).readTxn(wire, into)
	case *pb.RangeRequest:
		read = readRange(wire, into)
	case *pb.LeaseKeepAliveRequest:
		read = readKeepAlive(wire, into)
	}
	if read {
		return nil
	}
	return proto.Unmarshal(wire, into)
}

// Of wraps a client's request in an InternalRaftRequest. It returns an InternalRaftRequest
// unchanged, and returns an empty one for a request that is not in the table.
func Of(req proto.Message) *pb.InternalRaftRequest {
	cmd, ok := req.(*pb.InternalRaftRequest)
	if ok {
		return cmd
	}
	cmd = new(pb.InternalRaftRequest)
	if o := OperationOf(req); o.request != nil {
		o.row.set(cmd, req)
	}
	return cmd
}

// Encode encodes a command for the Raft log.
func Encode(req *pb.InternalRaftRequest) ([]byte, error) {
	b, err := proto.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRequest, err)
	}
	return b, nil
}

// EncodeAs is like Encode, for a request made by the user in header, which is nil if authentication
// is disabled. wire, if not nil, is the request as the client encoded it, which saves encoding it
// again. source is the attribution of the request, and may be empty.
func EncodeAs(
	req proto.Message, wire []byte, header *pb.RequestHeader, source []byte,
) ([]byte, error) {
	if r := rowsByType[reflect.TypeOf(req)]; wire != nil && r != nil && r.verbatim {
		return AppendAttribution(wrap(r.field, wire, header, AttributionBytes(source)), source), nil
	}
	cmd := Of(req)
	cmd.Header = header
	b := make([]byte, 0, proto.Size(cmd)+AttributionBytes(source))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, cmd)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRequest, err)
	}
	return AppendAttribution(b, source), nil
}

// wrap builds a command from an encoded request and an optional header, with spare capacity.
func wrap(field protowire.Number, wire []byte, header *pb.RequestHeader, spareBytes int) []byte {
	size := protowire.SizeTag(field) + protowire.SizeBytes(len(wire))
	headerLen := 0
	if header != nil {
		headerLen = headerSize(header)
		size += protowire.SizeTag(headerField) + protowire.SizeBytes(headerLen)
	}
	b := make([]byte, 0, size+spareBytes)
	b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), wire)
	if header == nil {
		return b
	}
	b = protowire.AppendTag(b, headerField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(headerLen))
	b = protowire.AppendTag(b, userField, protowire.BytesType)
	b = protowire.AppendString(b, header.Username)
	b = protowire.AppendTag(b, revisionField, protowire.VarintType)
	return protowire.AppendVarint(b, header.AuthRevision)
}

// Field numbers of RequestHeader.
const (
	userField     protowire.Number = 2
	revisionField protowire.Number = 3
)

func headerSize(h *pb.RequestHeader) int {
	return protowire.SizeTag(userField) + protowire.SizeBytes(len(h.Username)) +
		protowire.SizeTag(revisionField) + protowire.SizeVarint(h.AuthRevision)
}

// The quota cost of a request in addition to its keys and values. The numbers are the same as
// etcd's.
const (
	putCostBytes   = 256
	leaseCostBytes = 64
)

// Cost returns the number of bytes by which a valid request may grow the database, or 0 if it needs
// no space. For a transaction, it returns the cost of the more expensive branch.
func Cost(req proto.Message) int64 {
	// Several checks call this for each write, so the most common one skips the table.
	if put, ok := req.(*pb.PutRequest); ok {
		return putCost(put)
	}
	return OperationOf(req).Cost()
}

func putCost(r *pb.PutRequest) int64 {
	return putCostBytes + int64(len(r.Key)) + int64(len(r.Value))
}

func txnCost(r *pb.TxnRequest) int64 { return max(listCost(r.Success), listCost(r.Failure)) }

func listCost(list []*pb.RequestOp) (sum int64) {
	for _, op := range list {
		if p := op.GetRequestPut(); p != nil {
			sum += putCost(p)
		} else if t := op.GetRequestTxn(); t != nil {
			sum += txnCost(t)
		}
	}
	return sum
}

// isQuickTxn reports whether a transaction consists of single-key operations and compares.
func isQuickTxn(req *pb.TxnRequest) bool {
	for _, c := range req.Compare {
		if len(c.RangeEnd) > 0 {
			return false
		}
	}
	for _, ops := range [][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range ops {
			if op.GetRequestTxn() != nil || len(op.GetRequestRange().GetRangeEnd()) > 0 ||
				len(op.GetRequestDeleteRange().GetRangeEnd()) > 0 {
				return false
			}
		}
	}
	return true
}
