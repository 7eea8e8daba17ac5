package etcdhttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// The generated handlers encode a response as a whole. The member therefore sends a large range in
// parts, which a rangeWriter writes during the call. The handler only adds the end.

// partCopies estimates the memory for a part as a multiple of its JSON: that, the decoded pairs and
// the message from which they were decoded.
const partCopies = 3

// rangeWriter writes the parts of one response.
type rangeWriter struct {
	to           http.ResponseWriter
	buffer       []byte
	memory       *budget.Stream // nil before the first part
	began        time.Time      // zero before the first part
	writtenBytes int64
}

func (w *rangeWriter) hasBegun() bool { return !w.began.IsZero() }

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
	w.buffer = nil
	w.memory.End() // the end is written without a deadline
	if err != nil && w.hasBegun() {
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
		if err := w.write(ctx, stream, resp); err != nil {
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

func (w *rangeWriter) write(
	ctx context.Context, stream grpc.ClientStream, part *pb.RangeResponse,
) error {
	if !w.hasBegun() {
		// The member has admitted the range, and its own reservation ends with its last part.
		// Waiting for memory here would hold that reservation, for which other ranges may wait.
		w.memory = budget.FromContext(ctx).AdoptStream()
	}
	if w.hasBegun() {
		w.buffer = w.buffer[:0]
	} else if err := w.begin(stream, part.Header); err != nil {
		return err
	}
	w.buffer = appendPairs(w.buffer, part.Kvs)
	w.memory.GrowTo(partCopies * int64(cap(w.buffer)))
	w.writtenBytes += int64(len(w.buffer))
	memoryOf(ctx).limitWriteSince(w.began, w.writtenBytes)
	_, err := w.to.Write(w.buffer)
	return err
}

// begin sets the headers as the generated handler would, and starts the buffer.
func (w *rangeWriter) begin(stream grpc.ClientStream, h *pb.ResponseHeader) (err error) {
	if w.buffer, err = rangeStart(h); err != nil {
		return err
	}
	metadata, _ := stream.Header() // it precedes the part
	for name, values := range metadata {
		w.to.Header()[http.CanonicalHeaderKey(runtime.MetadataHeaderPrefix+name)] = values
	}
	w.to.Header().Set("Content-Type", "application/json")
	w.began = time.Now()
	return nil
}

// rangeEnd is the rest of a response whose parts have been written.
type rangeEnd struct{ totals *pb.RangeResponse }

// omitWrittenParts is a runtime.ForwardResponseRewriter.
func omitWrittenParts(ctx context.Context, resp proto.Message) (any, error) {
	if w := rangeWriterOf(ctx); w != nil && w.hasBegun() {
		return rangeEnd{resp.(*pb.RangeResponse)}, nil
	}
	return resp, nil
}
