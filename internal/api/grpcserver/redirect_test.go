package grpcserver

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestRedirect(t *testing.T) {
	started, release := make(chan struct{}, 3), make(chan struct{})
	s, c := serve(t, Config{Unary: []grpc.UnaryServerInterceptor{
		func(
			ctx context.Context, r any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler,
		) (any, error) {
			started <- struct{}{}
			select {
			case <-release:
			case <-ctx.Done():
			}
			return h(ctx, r)
		},
	}})
	result := make(chan error, 1)
	go func() {
		_, err := call(t.Context(), c, "in flight")
		result <- err
	}()
	<-started
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if s.Redirect(short, time.Hour, func(string) bool { return false }); short.Err() == nil {
		t.Error("Redirect did not wait for the call in flight")
	}
	s.Redirect(t.Context(), time.Hour, func(string) bool { return true })
	if close(release); <-result != nil {
		t.Error("the call in flight failed")
	}
	if _, err := call(t.Context(), c, "new"); status.Code(err) != codes.Unavailable {
		t.Errorf("a call during the period: %v", err)
	}
	s.Redirect(t.Context(), 0, func(string) bool { return true })
	c.ResetConnectBackoff()
	if _, err := call(t.Context(), c, "later", grpc.WaitForReady(true)); err != nil {
		t.Errorf("a call after the period: %v", err)
	}
}
