package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// NumberSize returns the size that AppendNumber adds for a field number below 16.
func NumberSize(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

// AppendNumber appends a varint field, unless v is 0.
func AppendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// BytesSize returns the size that AppendBytes adds for a field number below 16.
func BytesSize(v []byte) int {
	if len(v) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(v))
}

// AppendBytes appends a length-delimited field, unless v is empty.
func AppendBytes(b []byte, field protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}

// Field is a decoded field. Varint and Bytes are set only for their wire types.
type Field struct {
	Number protowire.Number
	Type   protowire.Type
	Varint uint64
	Bytes  []byte // refers to the encoded message
}

// EachField calls visit for each field of an encoded message, up to the first malformed one.
func EachField(b []byte, visit func(Field)) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		f := Field{Number: number, Type: kind}
		switch kind {
		case protowire.VarintType:
			f.Varint, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			f.Bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		visit(f)
		b = b[n:]
	}
	return nil
}

// AddUnknown adds a length-delimited field, which may be empty, to the unknown fields of m.
func AddUnknown(m proto.Message, field protowire.Number, value []byte) {
	b := protowire.AppendTag(m.ProtoReflect().GetUnknown(), field, protowire.BytesType)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(b, value))
}

// Unknown returns the first value that AddUnknown has added. It is nil only if there is none.
func Unknown(m proto.Message, field protowire.Number) (value []byte) {
	// Unmarshal has rejected malformed fields.
	_ = EachField(m.ProtoReflect().GetUnknown(), func(f Field) {
		if f.Number == field && value == nil {
			value = f.Bytes
		}
	})
	return value
}

// HasUnknown reports whether m has an unknown field with that number, of any wire type.
func HasUnknown(m proto.Message, field protowire.Number) (found bool) {
	_ = EachField(m.ProtoReflect().GetUnknown(), func(f Field) {
		found = found || f.Number == field
	})
	return found
}
