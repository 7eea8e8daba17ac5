package wire

import (
	"bytes"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

func TestStringsThatAreNotUTF8(t *testing.T) {
	user := &authpb.User{
		Name: []byte("a"), Roles: []string{"caf\xe9", "x"},
		Options: &authpb.UserAddOptions{NoPassword: true},
	}
	want := []byte("\x0a\x01a\x1a\x04caf\xe9\x1a\x01x\x22\x02\x08\x01")
	if got, err := MarshalLax(user); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	got := new(authpb.User)
	if err := UnmarshalLax(want, got); err != nil || !proto.Equal(got, user) {
		t.Errorf("got %v, %v, want %v", got, err, user)
	}
}

func field(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

func TestMalformedUnknownFields(t *testing.T) {
	for name, unknown := range map[string]string{
		"mismatched group": "\x7b\x74",
		"varint overflow":  "\x78\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
		"field number":     "\xf8\xff\xff\xff\x1f\x00",
	} {
		b, got := field(4, []byte("\x0a\x01k"+unknown)), new(pb.InternalRaftRequest)
		if proto.Unmarshal(b, got) == nil {
			t.Errorf("%s: the library accepts the message", name)
		}
		if err := UnmarshalLax(b, got); err != nil || string(got.Put.Key) != "k" {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
	if UnmarshalLax(field(4, []byte("\x0a\x05k")), new(pb.InternalRaftRequest)) == nil {
		t.Error("a truncated key was accepted")
	}
}

func TestDeepNesting(t *testing.T) {
	var b []byte
	for range protowire.DefaultRecursionLimit/2 + 1 {
		b = field(2, field(4, b))
	}
	if err := UnmarshalLax(b, new(pb.TxnRequest)); err != nil {
		t.Error(err)
	}
}

// FuzzUnmarshal checks that a decoded message can be encoded and decoded again.
func FuzzUnmarshal(f *testing.F) {
	f.Add(field(1101, field(1, []byte("jos\xe9"))))
	f.Add(field(4, []byte("\x0a\x01k\x7b\x74")))
	f.Fuzz(func(t *testing.T, b []byte) {
		m := new(pb.InternalRaftRequest)
		if UnmarshalLax(b, m) != nil {
			return
		}
		b, err := MarshalLax(m)
		if err == nil {
			err = UnmarshalLax(b, m)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}
