package session

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
)

func TestRejectionWithoutCodeIsStoredAsAnError(t *testing.T) {
	r, err := decodeReply(Reply{Err: &Rejection{Text: "no"}}.encode())
	want := Rejection{Code: codes.FailedPrecondition, Text: "no"}
	if err != nil || r.Err == nil || *Reject(r.Err) != want {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestExtraIsStoredFromItsFeatureLevel(t *testing.T) {
	cause := errors.New("no")
	reply := Reply{Err: fmt.Errorf("x: %w", cause)}
	if got := reply.keptAt(extraLevel - 1).encode(); string(got) != "\x09x: no" {
		t.Errorf("release 0.7.0 cannot read %q", got)
	}
	record := reply.keptAt(extraLevel).encode()
	const golden = "ffff000800000002baf36f1809783a206e6f"
	r, err := decodeReply(record)
	if err != nil || !Reject(r.Err).HasCause("no") || fmt.Sprintf("%x", record) != golden {
		t.Errorf("%x is decoded as %v, %v", record, r.Err, err)
	}
	for size := len(extraMark); size < len(record)-len("x: no"); size++ {
		if _, err := decodeReply(record[:size]); err == nil {
			t.Errorf("a record that is cut to %d bytes is accepted", size)
		}
	}
}
