package etcd

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
)

func (m *fakeMember) ChangeWitness(
	context.Context, *memberspb.WitnessChangeRequest,
) (*memberspb.WitnessChangeResponse, error) {
	return &memberspb.WitnessChangeResponse{}, m.err
}

// TestRejectedWitnessChangeKeepsItsReason wraps a cause that Status would replace.
func TestRejectedWitnessChangeKeepsItsReason(t *testing.T) {
	m := &fakeMember{}
	m.err = fmt.Errorf("%w: /w: %w", witnessctl.ErrRejected, context.DeadlineExceeded)
	_, err := (&witnessesServer{member: m}).Change(t.Context(), &memberspb.WitnessChangeRequest{})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "/w") {
		t.Errorf("got %v", err)
	}
}
