package session

import (
	"context"
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/host/hostpb"
)

func FuzzSessionMetadata(f *testing.F) {
	f.Add("1/3/2")
	f.Fuzz(func(t *testing.T, text string) {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(hostpb.SessionKey, text))
		m, info := new(Interceptor), new(grpc.UnaryServerInfo)
		_, _ = m.Intercept(ctx, nil, info, func(c context.Context, _ any) (any, error) {
			var want Header
			_, err := fmt.Sscanf(text, "%d/%d/%d", &want.Session, &want.Call, &want.Answered)
			got := c.Value(callKey{}).(*Request).header
			if err != nil || got != want || got.Answered > got.Call {
				t.Errorf("%q is parsed as %+v, want %+v, %v", text, got, want, err)
			}
			return nil, nil
		})
	})
}
