package wire

import (
	"google.golang.org/protobuf/types/known/emptypb"
	"testing"
)

func TestUnknownFields(t *testing.T) {
	m := new(emptypb.Empty)
	m.ProtoReflect().SetUnknown(AppendNumber(nil, 1, 7))
	AddUnknown(m, 2, []byte("first"))
	AddUnknown(m, 2, []byte("second"))
	AddUnknown(m, 3, nil)
	if got := Unknown(m, 1); got != nil || !HasUnknown(m, 1) {
		t.Errorf("a varint field is missing, or has the bytes %q", got)
	}
	if got := Unknown(m, 2); string(got) != "first" {
		t.Errorf("repeated field: got %q, want the first value", got)
	}
	if Unknown(m, 3) == nil {
		t.Error("an empty field is reported as absent")
	}
	if Unknown(m, 4) != nil || HasUnknown(m, 4) {
		t.Error("an absent field was found")
	}
}
