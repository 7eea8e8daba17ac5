package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/memberspb"
)

// WitnessChange adds, replaces or removes the cluster's witness. Adding one includes a test of its
// location, which can take several seconds. memberspb.WitnessOf reads the witness's status from a
// Status response. etcd does not implement it.
func (c *Client) WitnessChange(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (*memberspb.WitnessChangeResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*memberspb.WitnessChangeResponse, error) {
			return memberspb.NewWitnessesClient(conn).Change(ctx, req)
		})
}
