package session

import (
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestPermanentLimitsAreNotRetried(t *testing.T) {
	for err, want := range map[error]bool{
		rpctypes.ErrGRPCRequestTooManyRequests: true,
		rpctypes.ErrGRPCNoSpace:                false,
		status.Error(codes.ResourceExhausted, "grpc: received message larger than max"): false,
	} {
		if isRetryable(err) != want {
			t.Errorf("%v: want retryable %t", err, want)
		}
	}
}
