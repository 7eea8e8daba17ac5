package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/keyspb"
)

func TestRetryKeepsARelativeMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := withCurrentAges(func(
			_ keyspb.PastClient, _ context.Context, r *keyspb.ChangesRequest, _ ...grpc.CallOption,
		) (*keyspb.ChangesRequest, error) {
			return r, nil
		}, func(r *keyspb.ChangesRequest) []*keyspb.Moment {
			return []*keyspb.Moment{r.Since, r.Until}
		})
		req := &keyspb.ChangesRequest{
			Since: &keyspb.Moment{AgeMillis: 20_000}, Until: &keyspb.Moment{UnixMillis: 1},
		}
		for _, want := range []int64{20_000, 25_000, 30_000} {
			sent, _ := open(nil, t.Context(), req)
			if sent.Since.AgeMillis != want || sent.Until.AgeMillis != 0 {
				t.Errorf("sent %v, want an age of %d ms", sent, want)
			}
			time.Sleep(5 * time.Second)
		}
	})
}
