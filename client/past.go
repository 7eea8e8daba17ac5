package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
)

// PastRange reads keys as of a time or a revision, and passes each response to visit. It stops at
// the first error of visit. The member reads from its archive what has been compacted. etcd does
// not implement it.
func (c *Client) PastRange(
	ctx context.Context, req *keyspb.PastRangeRequest, visit func(*keyspb.PastRangeResponse) error,
) error {
	open := withCurrentAges(keyspb.PastClient.Range,
		func(r *keyspb.PastRangeRequest) []*keyspb.Moment { return []*keyspb.Moment{r.GetAt()} })
	return readStream(ctx, c, keyspb.NewPastClient, open, req, visit)
}

// Changes is like PastRange, but lists the changes between two moments, oldest first.
func (c *Client) Changes(
	ctx context.Context, req *keyspb.ChangesRequest, visit func(*keyspb.ChangesResponse) error,
) error {
	open := withCurrentAges(keyspb.PastClient.Changes,
		func(r *keyspb.ChangesRequest) []*keyspb.Moment {
			return []*keyspb.Moment{r.GetSince(), r.GetUntil()}
		})
	return readStream(ctx, c, keyspb.NewPastClient, open, req, visit)
}

// withCurrentAges makes each attempt add the duration of the earlier ones to the ages of the
// moments. A member would otherwise take that delay for a wrong clock, and move the moments.
func withCurrentAges[Req proto.Message, Stream any](
	open func(keyspb.PastClient, context.Context, Req, ...grpc.CallOption) (Stream, error),
	momentsOf func(Req) []*keyspb.Moment,
) func(keyspb.PastClient, context.Context, Req, ...grpc.CallOption) (Stream, error) {
	began := time.Now()
	return func(
		past keyspb.PastClient, ctx context.Context, req Req, opts ...grpc.CallOption,
	) (Stream, error) {
		req = proto.CloneOf(req)
		for _, m := range momentsOf(req) {
			if m.GetAgeMillis() > 0 {
				m.AgeMillis += time.Since(began).Milliseconds()
			}
		}
		return open(past, ctx, req, opts...)
	}
}
