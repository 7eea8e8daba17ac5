package command

import (
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// Most commands are puts and transactions. The protobuf library takes longer to decode one than the
// index takes to apply it, because it allocates every submessage and copies keys and values. This
// file therefore decodes the common forms in place, and falls back to the library for everything
// else.

// fields iterates over the fields of an encoded message without copying. After each call to next,
// either bytes or varint holds the field's value, depending on kind.
type fields struct {
	rest        []byte
	unsupported bool // found malformed input or an unsupported wire type

	number protowire.Number
	kind   protowire.Type
	bytes  []byte
	varint uint64
}

// next advances to the next field. It returns false at the end of the message, or if the field
// cannot be decoded in place.
func (f *fields) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	var n, size int
	f.number, f.kind, n = protowire.ConsumeTag(f.rest)
	if n < 0 {
		f.unsupported = true
		return false
	}
	switch f.kind {
	case protowire.BytesType:
		f.bytes, size = protowire.ConsumeBytes(f.rest[n:])
		f.bytes = f.bytes[:len(f.bytes):len(f.bytes)]
	case protowire.VarintType:
		f.varint, size = protowire.ConsumeVarint(f.rest[n:])
	default:
		size = -1
	}
	if size < 0 {
		f.unsupported = true
		return false
	}
	f.rest = f.rest[n+size:]
	return true
}

// is reports whether the current field has the given number and wire type.
func (f *fields) is(number protowire.Number, kind protowire.Type) bool {
	return f.number == number && f.kind == kind
}

// readPut decodes a PutRequest in place. It returns false if the full decoder is needed.
func readPut(b []byte, put *pb.PutRequest) bool {
	put.Key, put.Value, put.Lease, put.PrevKv, put.IgnoreValue, put.IgnoreLease = nil, nil, 0,
		false, false, false
	f := fields{rest: b}
	for f.next() {
		switch {
		case f.is(1, protowire.BytesType):
			put.Key = f.bytes
		case f.is(2, protowire.BytesType):
			put.Value = f.bytes
		case f.is(3, protowire.VarintType):
			put.Lease = int64(f.varint)
		case f.is(4, protowire.VarintType):
			put.PrevKv = f.varint != 0
		case f.is(5, protowire.VarintType):
			put.IgnoreValue = f.varint != 0
		case f.is(6, protowire.VarintType):
			put.IgnoreLease = f.varint != 0
		default:
			return false
		}
	}
	return !f.unsupported
}

// readKeepAlive decodes a LeaseKeepAliveRequest. It returns false if the full decoder is needed.
func readKeepAlive(b []byte, req *pb.LeaseKeepAliveRequest) bool {
	f := fields{rest: b}
	ok := f.next() && f.is(1, protowire.VarintType) && len(f.rest) == 0
	req.ID = int64(f.varint)
	return ok
}

// txnStorage has space for the parts of a compare-and-swap, which is how Kubernetes writes. Further
// parts of a transaction are allocated.
type txnStorage struct {
	compare     spare[pb.Compare]
	modRevision spare[pb.Compare_ModRevision]
	get         spare[struct {
		pb.RequestOp
		of  pb.RequestOp_RequestRange
		get pb.RangeRequest
	}]
	put spare[struct {
		pb.RequestOp
		of  pb.RequestOp_RequestPut
		put pb.PutRequest
	}]
}

// spare is the memory for one value.
type spare[T any] struct {
	value T
	used  bool
}

// take returns a zero value, which is allocated from the second call on.
func (s *spare[T]) take() *T {
	if s.used {
		return new(T)
	}
	s.used = true
	return &s.value
}

// readTxn decodes in place a TxnRequest whose operations are puts and ranges. It returns false if
// the full decoder is needed. It invalidates the transaction that s decoded before.
func (s *txnStorage) readTxn(b []byte, txn *pb.TxnRequest) bool {
	*s = txnStorage{}
	clear(txn.Compare) // drop references to the previous entry's memory
	clear(txn.Success)
	clear(txn.Failure)
	txn.Compare, txn.Success, txn.Failure = txn.Compare[:0], txn.Success[:0], txn.Failure[:0]
	f := fields{rest: b}
	for f.next() {
		if f.kind != protowire.BytesType {
			return false
		}
		switch f.number {
		case 1:
			c := s.readCompare(f.bytes)
			if c == nil {
				return false
			}
			txn.Compare = append(txn.Compare, c)
		case 2, 3:
			op := s.readOp(f.bytes)
			if op == nil {
				return false
			}
			if f.number == 2 {
				txn.Success = append(txn.Success, op)
			} else {
				txn.Failure = append(txn.Failure, op)
			}
		default:
			return false
		}
	}
	return !f.unsupported
}

// readCompare decodes a Compare in place. It returns nil if the full decoder is needed.
func (s *txnStorage) readCompare(b []byte) *pb.Compare {
	c := s.compare.take()
	f := fields{rest: b}
	for f.next() {
		switch {
		case f.is(1, protowire.VarintType):
			c.Result = pb.Compare_CompareResult(f.varint)
		case f.is(2, protowire.VarintType):
			c.Target = pb.Compare_CompareTarget(f.varint)
		case f.is(3, protowire.BytesType):
			c.Key = f.bytes
		case f.is(4, protowire.VarintType):
			c.TargetUnion = &pb.Compare_Version{Version: int64(f.varint)}
		case f.is(5, protowire.VarintType):
			c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: int64(f.varint)}
		case f.is(6, protowire.VarintType):
			target := s.modRevision.take()
			target.ModRevision, c.TargetUnion = int64(f.varint), target
		case f.is(7, protowire.BytesType):
			c.TargetUnion = &pb.Compare_Value{Value: f.bytes}
		case f.is(8, protowire.VarintType):
			c.TargetUnion = &pb.Compare_Lease{Lease: int64(f.varint)}
		case f.is(64, protowire.BytesType):
			c.RangeEnd = f.bytes
		default:
			return nil
		}
	}
	if f.unsupported {
		return nil
	}
	return c
}

// readOp decodes a RequestOp in place. It returns nil if the full decoder is needed.
func (s *txnStorage) readOp(b []byte) *pb.RequestOp {
	f := fields{rest: b}
	if !f.next() || len(f.rest) > 0 || f.kind != protowire.BytesType {
		return nil
	}
	switch f.number {
	case 1:
		op := s.get.take()
		op.Request, op.of.RequestRange = &op.of, &op.get
		if readRange(f.bytes, &op.get) {
			return &op.RequestOp
		}
	case 2:
		op := s.put.take()
		op.Request, op.of.RequestPut = &op.of, &op.put
		if readPut(f.bytes, &op.put) {
			return &op.RequestOp
		}
	}
	return nil
}

// readRange decodes in place a RangeRequest that has no sort order or filters.
func readRange(b []byte, get *pb.RangeRequest) bool {
	f := fields{rest: b}
	for f.next() {
		switch {
		case f.is(1, protowire.BytesType):
			get.Key = f.bytes
		case f.is(2, protowire.BytesType):
			get.RangeEnd = f.bytes
		case f.is(3, protowire.VarintType):
			get.Limit = int64(f.varint)
		case f.is(4, protowire.VarintType):
			get.Revision = int64(f.varint)
		case f.is(7, protowire.VarintType):
			get.Serializable = f.varint != 0
		case f.is(8, protowire.VarintType):
			get.KeysOnly = f.varint != 0
		case f.is(9, protowire.VarintType):
			get.CountOnly = f.varint != 0
		default:
			return false
		}
	}
	return !f.unsupported
}

// parts holds the fields of a command that consists of one request, an optional header and an
// optional attribution.
type parts struct {
	field        protowire.Number
	wire, header []byte // header is nil if there is none
	attribution  []byte
}

func partsOf(command []byte) (p parts, ok bool) {
	f := fields{rest: command}
	for f.next() {
		switch {
		case f.kind != protowire.BytesType:
			return p, false
		case f.number == headerField && p.header == nil:
			p.header = f.bytes
		case f.number == extAttribution:
			if p.attribution = f.bytes; !attribution.Valid(f.bytes) {
				return p, false
			}
		case f.number != headerField && p.field == 0:
			p.field, p.wire = f.number, f.bytes
		default:
			return p, false
		}
	}
	return p, !f.unsupported
}

// MayCompact reports whether a command may be a compaction, without decoding it fully.
func MayCompact(command []byte) bool {
	p, ok := partsOf(command)
	return !ok || p.field == compactField
}

// RevokedLease returns the lease that a command asks to revoke, if it is a LeaseRevoke request.
func RevokedLease(command []byte) (id lease.ID, ok bool) {
	f := fields{rest: command}
	if !f.has(revokeField) {
		return 0, false
	}
	req := &pb.InternalRaftRequest{}
	if proto.Unmarshal(command, req) != nil || req.LeaseRevoke == nil {
		return 0, false
	}
	return lease.ID(req.LeaseRevoke.ID), true
}

// MayBeLong reports whether a command may access many keys, without decoding it fully. It returns
// false for puts, and for deletes and transactions that involve only single keys.
func MayBeLong(command []byte) bool {
	p, ok := partsOf(command)
	switch {
	case ok && p.field == putField, isCompressed(command):
		return false
	case ok && p.field == deleteField:
		return (&fields{rest: p.wire}).has(2)
	case ok && p.field == txnField:
		return !hasSingleKeys(p.wire)
	}
	return true
}

// hasSingleKeys reports whether an encoded TxnRequest has neither key ranges nor nested
// transactions.
func hasSingleKeys(txn []byte) bool {
	f := fields{rest: txn}
	for f.next() {
		if f.number == 1 {
			if (&fields{rest: f.bytes}).has(64) {
				return false
			}
			continue
		}
		op := fields{rest: f.bytes}
		for op.next() {
			if op.number != 2 && (op.number == 4 || (&fields{rest: op.bytes}).has(2)) {
				return false
			}
		}
		if op.unsupported {
			return false
		}
	}
	return !f.unsupported
}

// has reports whether the message has a field with the given number. It also returns true if the
// message cannot be decoded in place.
func (f *fields) has(number protowire.Number) bool {
	for f.next() {
		if f.number == number {
			return true
		}
	}
	return f.unsupported
}

// Command is a decoded and validated command.
type Command struct {
	Request *pb.InternalRaftRequest
	Extension
	Operation Operation
	// Block is the zero value unless the command was compressed.
	Block Block
}

// Reader decodes commands. It reuses its memory, so a result is valid only until the next call to
// Read.
type Reader struct {
	put, txn pb.InternalRaftRequest // reused for commands that are a plain put or transaction
	header   pb.RequestHeader       // header of either put or txn
	command  Command
	parts    txnStorage // of txn
}

// NewReader returns a Reader.
func NewReader() *Reader {
	return &Reader{
		put: pb.InternalRaftRequest{Put: new(pb.PutRequest)},
		txn: pb.InternalRaftRequest{Txn: new(pb.TxnRequest)},
	}
}

// Read decodes and validates a command. Keys and values in the result may alias command.
func (r *Reader) Read(command []byte) (*Command, error) {
	c := &r.command
	command, block, err := expand(command)
	*c = Command{Block: block}
	if err != nil {
		return nil, err
	}
	extValid := true
	switch c.Request, c.Attribution = r.inPlace(command); c.Request {
	case &r.put:
		c.Operation = OperationOf(r.put.Put)
	case &r.txn:
		c.Operation = OperationOf(r.txn.Txn)
	default:
		c.Request = new(pb.InternalRaftRequest)
		wellFormed := proto.Unmarshal(command, c.Request) == nil
		if !wellFormed && wire.UnmarshalLax(command, c.Request) != nil {
			return nil, ErrInvalidRequest
		}
		if extValid = c.Extension.decode(c.Request); !extValid {
			c.Extension = Extension{}
		}
		if !wellFormed && !c.Replayed { // only etcd's log may contain such a request
			return nil, ErrInvalidRequest
		}
		c.Operation = find(c.Request, &c.Extension)
	}
	if err := c.Operation.validate(c.Replayed); err != nil {
		return nil, err
	}
	if !extValid {
		return nil, ErrInvalidRequest
	}
	return c, nil
}

// inPlace decodes a command without copying. It returns nil if the full decoder is needed.
func (r *Reader) inPlace(command []byte) (req *pb.InternalRaftRequest, source []byte) {
	p, ok := partsOf(command)
	if !ok {
		return nil, nil
	}
	switch p.field {
	case putField:
		req, ok = &r.put, readPut(p.wire, r.put.Put)
	case txnField:
		req, ok = &r.txn, r.parts.readTxn(p.wire, r.txn.Txn)
	default:
		return nil, nil
	}
	req.Header = nil
	if ok && p.header != nil {
		req.Header, ok = &r.header, readHeader(p.header, &r.header)
	}
	if !ok {
		return nil, nil
	}
	return req, p.attribution
}

// readHeader decodes a RequestHeader in place. Consecutive requests often come from the same user,
// so it reuses the previous user name if that is unchanged.
func readHeader(b []byte, h *pb.RequestHeader) bool {
	h.ID, h.AuthRevision = 0, 0
	var user []byte
	f := fields{rest: b}
	for f.next() {
		switch {
		case f.is(1, protowire.VarintType):
			h.ID = f.varint
		case f.is(userField, protowire.BytesType) && user == nil: // only one name is validated
			user = f.bytes
		case f.is(revisionField, protowire.VarintType):
			h.AuthRevision = f.varint
		default:
			return false
		}
	}
	if string(user) != h.Username {
		h.Username = string(user)
	}
	return !f.unsupported && utf8.Valid(user)
}
