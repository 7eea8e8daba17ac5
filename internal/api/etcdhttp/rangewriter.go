package etcdhttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/etcd"
)

// The generated handlers encode a response as a whole. The member therefore sends a large range in
// parts, which a rangeWriter writes during the call. The handler only adds the end.

// rangeWriter writes the parts of one response.
type rangeWriter struct {
	to      http.ResponseWriter
	buffer  []byte
	started bool
}

type rangeWriterKey struct{}

// withRangeWriter gives each range request a rangeWriter.
func withRangeWriter(gateway http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A WebSocket sends the response as one message, and would collect the parts outside the
		// memory budget.
		if _, isWebsocket := w.(*lineWriter); !isWebsocket && r.URL.Path == "/v3/kv/range" {
			r = r.WithContext(context.WithValue(r.Context(), rangeWriterKey{}, &rangeWriter{to: w}))
		}
		gateway.ServeHTTP(w, r)
	})
}

// rangeWriterOf returns nil if the request has none.
func rangeWriterOf(ctx context.Context) *rangeWriter {
	w, _ := ctx.Value(rangeWriterKey{}).(*rangeWriter)
	return w
}

// invoke calls Range, writes any parts, and leaves the last message in resp.
func (w *rangeWriter) invoke(
	ctx context.Context, conn grpc.ClientConnInterface, req any, resp *pb.RangeResponse,
	opts []grpc.CallOption,
) error {
	// The generated handler cancels ctx when it returns, which ends the stream.
	stream, err := conn.NewStream(etcd.InParts(ctx), &grpc.StreamDesc{ServerStreams: true},
		pb.KV_Range_FullMethodName, opts...)
	if err == nil {
		err = stream.SendMsg(req)
	}
	if err == nil {
		err = w.receive(ctx, stream, resp)
	}
	if err != nil && w.started {
		// The status has been sent, so only a broken connection can tell the client.
		panic(http.ErrAbortHandler)
	}
	return err
}

func (w *rangeWriter) receive(
	ctx context.Context, stream grpc.ClientStream, resp *pb.RangeResponse,
) error {
	for {
		if err := stream.RecvMsg(resp); err != nil {
			return err
		}
		if !etcd.IsPart(resp) {
			break
		}
		if err := w.write(ctx, resp); err != nil {
			return err
		}
	}
	// The status follows the last message.
	switch err := stream.RecvMsg(new(pb.RangeResponse)); {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil:
		return fmt.Errorf("%s sent a message after its response", pb.KV_Range_FullMethodName)
	default:
		return err
	}
}

func (w *rangeWriter) write(ctx context.Context, part *pb.RangeResponse) (err error) {
	if w.started {
		w.buffer = append(w.buffer[:0], ',')
	} else {
		if w.buffer, err = rangeStart(part.Header); err != nil {
			return err
		}
		w.to.Header().Set("Content-Type", "application/json")
		w.started = true
	}
	w.buffer = appendPairs(w.buffer, part.Kvs)
	memoryOf(ctx).limitWriteTime(int64(len(w.buffer)))
	_, err = w.to.Write(w.buffer)
	return err
}

// rangeEnd is the rest of a response whose parts have been written.
type rangeEnd struct{ totals *pb.RangeResponse }

// omitWrittenParts is a runtime.ForwardResponseRewriter.
func omitWrittenParts(ctx context.Context, resp proto.Message) (any, error) {
	if w := rangeWriterOf(ctx); w != nil && w.started {
		return rangeEnd{resp.(*pb.RangeResponse)}, nil
	}
	return resp, nil
}
