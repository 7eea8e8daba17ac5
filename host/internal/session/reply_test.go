package session

import (
	"testing"

	"google.golang.org/grpc/codes"
)

func TestRejectionWithoutCodeIsStoredAsAnError(t *testing.T) {
	r, err := decodeReply(Reply{Err: &Rejection{Text: "no"}}.encode())
	if err != nil || r.Err == nil || *Reject(r.Err) != (Rejection{codes.FailedPrecondition, "no"}) {
		t.Errorf("got %+v, %v", r, err)
	}
}
