package releasedprograms

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
)

func Test93d1feadBackupWithoutAccessControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		start(t, n, "a", host.Config{State: records("")})
		stream, err := hostpb.NewBackupClient(dial(t, n)).Save(within(t), &hostpb.SaveRequest{})
		must(t, err)
		_, err = stream.Recv()
		must(t, err)
	})
}

func Test93d1feadBackupWithAToken(t *testing.T) {
	check := func(ctx context.Context) error {
		if !slices.Contains(metadata.ValueFromIncomingContext(ctx, "token"), "right") {
			return errors.New("no token")
		}
		return nil
	}
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		start(t, n, "a", host.Config{State: records(""), ServerOptions: []grpc.ServerOption{
			grpc.ChainUnaryInterceptor(func(
				ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
			) (any, error) {
				if err := check(ctx); err != nil {
					return nil, err
				}
				return next(ctx, req)
			}),
			grpc.ChainStreamInterceptor(func(
				srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler,
			) error {
				if err := check(s.Context()); err != nil {
					return err
				}
				return next(srv, s)
			}),
		}})
		for _, token := range []string{"right", "wrong"} {
			ctx := metadata.AppendToOutgoingContext(within(t), "token", token)
			stream, err := hostpb.NewBackupClient(dial(t, n)).Save(ctx, &hostpb.SaveRequest{})
			must(t, err)
			if _, err = stream.Recv(); (err == nil) != (token == "right") {
				t.Errorf("with the %s token: %v", token, err)
			}
		}
	})
}

func Test93d1feadRequestsWaitUntilTheirDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: records("")})
		start(t, n, "b", host.Config{State: records("")})
		n.Cut("a", "b")
		time.AfterFunc(30*time.Second, n.Heal)
		read := make(chan error, 1)
		go func() { read <- a.Read(within(t), func() {}) }()
		_, err := a.Propose(within(t), []byte("key"))
		must(t, err)
		must(t, <-read)
	})
}

func Test93d1feadSlowCommandWithoutADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, hosttest.NewNetwork(), "a", host.Config{
			State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
				idle(15 * time.Second)
				return nil, nil
			}),
		})
		_, err := a.Propose(t.Context(), []byte("key"))
		must(t, err)
	})
}
