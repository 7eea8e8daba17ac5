package grpcserver

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

func TestRespondInParts(t *testing.T) {
	value := strings.Repeat("0123456789", 300_000)
	encoded, _ := proto.Marshal(wrapperspb.Bytes([]byte(value)))
	inParts := func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler,
	) (any, error) {
		mode := string(req.(*wrapperspb.BytesValue).Value)
		size := len(encoded) + map[string]int{"short": 1, "long": -1}[mode]
		return req, RespondInParts(ctx, size, func(w io.Writer) error {
			_, _ = w.Write(encoded[:7])
			if mode == "failed" {
				return errors.New("the disk failed")
			}
			_, err := w.Write(encoded[7:])
			return err
		})
	}
	synctest.Test(t, func(t *testing.T) {
		responses := budget.New(1 << 20) // less than the response
		c := dialInMemory(t, serveInMemory(t, Config{
			Responses: responses, Unary: []grpc.UnaryServerInterceptor{inParts},
		}))
		for _, mode := range []string{"short", "long", "failed"} {
			if _, err := call(t.Context(), c, mode); status.Code(err) != codes.Internal {
				t.Errorf("%s: got %v, want a reset", mode, err)
			}
		}
		if got, err := call(t.Context(), c, "complete"); got != value || err != nil {
			t.Errorf("got %d bytes, %v; want %d", len(got), err, len(value))
		}
		if synctest.Wait(); responses.Used() != 0 {
			t.Errorf("%d bytes were not released", responses.Used())
		}
	})
}

// TestBlockedSendsAreCharged checks the accounting for the messages that handlers hold while their
// clients do not read.
func TestBlockedSendsAreCharged(t *testing.T) {
	const streams, messageBytes = 8, 256 << 10
	synctest.Test(t, func(t *testing.T) {
		responses, running := budget.New(3<<20), 0
		sendForever := func(
			_ any, s grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler,
		) (err error) {
			for running++; err == nil; {
				err = s.SendMsg(wrapperspb.Bytes(make([]byte, messageBytes)))
			}
			if s.Context().Err() != nil && t.Context().Err() == nil {
				running--
			}
			return err
		}
		c := dialInMemory(t, serveInMemory(t, Config{
			Responses: responses, Stream: []grpc.StreamServerInterceptor{sendForever},
		}))
		for range streams {
			_, err := c.NewStream(t.Context(), &echoDesc.Streams[0], "/test.Echo/Stream")
			if synctest.Wait(); err != nil {
				t.Fatal(err)
			}
		}
		if running == 0 || int64(running)*blockedCopies*messageBytes > responses.Limit() {
			t.Errorf("%d of %d blocked streams are open", running, streams)
		}
	})
}

// TestFrozenStreamsDoNotResetAReader checks a stream that starts while clients that stopped reading
// a second ago hold the budget.
func TestFrozenStreamsDoNotResetAReader(t *testing.T) {
	const messageBytes = 256 << 10
	synctest.Test(t, func(t *testing.T) {
		sendForever := func(
			_ any, s grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler,
		) (err error) {
			for err == nil {
				err = s.SendMsg(wrapperspb.Bytes(make([]byte, messageBytes)))
			}
			return err
		}
		c := dialInMemory(t, serveInMemory(t, Config{
			Responses: budget.New(8 << 20), Stream: []grpc.StreamServerInterceptor{sendForever},
		}))
		open := func() grpc.ClientStream {
			st, err := c.NewStream(t.Context(), &echoDesc.Streams[0], "/test.Echo/Stream")
			if synctest.Wait(); err != nil {
				t.Fatal(err)
			}
			return st
		}
		for range 16 {
			open()
		}
		time.Sleep(DefaultStallTimeout / 4)
		reader := open()
		for i := range 20 {
			if err := reader.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			synctest.Wait()
		}
	})
}
