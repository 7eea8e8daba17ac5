package wire

import (
	"encoding/hex"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// The library cannot be configured to skip its check of strings. If it rejects a message, the
// strings therefore pass through it in hexadecimal.

// UnmarshalLax is like proto.Unmarshal. If that fails, it decodes the message by gogo/protobuf's
// rules, and drops the unknown fields of nested messages.
func UnmarshalLax(b []byte, m proto.Message) error {
	err := proto.Unmarshal(b, m)
	if err == nil {
		return nil
	}
	b, ok := rewrite(b, m.ProtoReflect().Descriptor(), toHex, true)
	if !ok || (proto.UnmarshalOptions{RecursionLimit: math.MaxInt32}).Unmarshal(b, m) != nil {
		return err
	}
	mapStrings(m.ProtoReflect(), fromHex)
	return nil
}

// MarshalLax encodes a message deterministically, even if its strings are not valid UTF-8.
func MarshalLax(m proto.Message) ([]byte, error) {
	encoding := proto.MarshalOptions{Deterministic: true}
	b, err := encoding.Marshal(m)
	if err == nil {
		return b, nil
	}
	m = proto.Clone(m)
	mapStrings(m.ProtoReflect(), toHex)
	if b, hexErr := encoding.Marshal(m); hexErr == nil {
		if b, ok := rewrite(b, m.ProtoReflect().Descriptor(), fromHex, true); ok {
			return b, nil
		}
	}
	return nil, err
}

func toHex(b []byte) []byte { return hex.AppendEncode(nil, b) }

func fromHex(b []byte) []byte {
	b, _ = hex.AppendDecode(nil, b) // b comes from toHex
	return b
}

// rewrite passes each string in an encoded message through convert. Only the top-level message
// keeps its unknown fields. An encoder writes them last, so a nested message ends at the first one.
func rewrite(
	b []byte, message protoreflect.MessageDescriptor, convert func([]byte) []byte, top bool,
) (out []byte, ok bool) {
	for len(b) > 0 {
		number, kind, tagBytes := protowire.ConsumeTag(b)
		field := message.Fields().ByNumber(number)
		if field == nil && !top {
			break
		}
		_, _, size := protowire.ConsumeField(b)
		if size < 0 {
			return nil, false
		}
		if field == nil || kind != protowire.BytesType {
			out, b = append(out, b[:size]...), b[size:]
			continue
		}
		value, _ := protowire.ConsumeBytes(b[tagBytes:])
		switch field.Kind() {
		case protoreflect.StringKind:
			value = convert(value)
		case protoreflect.MessageKind:
			if value, ok = rewrite(value, field.Message(), convert, false); !ok {
				return nil, false
			}
		}
		out, b = protowire.AppendBytes(append(out, b[:tagBytes]...), value), b[size:]
	}
	return out, true
}

// mapStrings passes each string in a message through convert.
func mapStrings(m protoreflect.Message, convert func([]byte) []byte) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		one := func(v protoreflect.Value) protoreflect.Value {
			switch field.Kind() {
			case protoreflect.StringKind:
				return protoreflect.ValueOfString(string(convert([]byte(v.String()))))
			case protoreflect.MessageKind:
				mapStrings(v.Message(), convert)
			}
			return v
		}
		if !field.IsList() {
			m.Set(field, one(value))
			return true
		}
		for list, i := value.List(), 0; i < list.Len(); i++ {
			list.Set(i, one(list.Get(i)))
		}
		return true
	})
}
