package logical_test

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
)

func TestReplacingAMachineKeepsEveryQuorum(t *testing.T) {
	f := startFleet(t, 3)
	f.create(f.request("three"))
	f.create(f.request("two", "m2", "m3"))
	f.await("three", clusterspb.StateHealthy)
	replace := func(machine int) func(context.Context, *client.Client) error {
		return func(ctx context.Context, root *client.Client) error {
			urls := []string{"http://" + f.address(4, 1)}
			_, err := root.MemberReplace(ctx, f.nodes[machine].ID(), urls)
			return err
		}
	}
	f.rejects(clientPort, codes.FailedPrecondition, "two has no quorum without", replace(3))
	f.with(clientPort, replace(1))
}
