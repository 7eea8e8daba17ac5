package keycmd

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
)

const listedKeys, listedRevision, keysPerChunk = 4 * firstListKeys, 7, firstListKeys

// listingKV has listedKeys keys. It calls before ahead of each chunk of a stream.
type listingKV struct {
	pb.UnimplementedKVServer
	before func(ctx context.Context, chunk int)
}

func (listingKV) Range(_ context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: listedRevision}}
	for i := range listedKeys {
		key := fmt.Sprintf("/%03d", i)
		if key < string(req.Key) {
			continue
		}
		resp.Count++
		resp.More = req.Limit > 0 && resp.Count > req.Limit
		if !resp.More {
			value := []byte(strings.Repeat("v", 4<<10)) // a chunk fills the queue of the output
			resp.Kvs = append(resp.Kvs, &mvccpb.KeyValue{Key: []byte(key), Value: value})
		}
	}
	return resp, nil
}

func (s listingKV) RangeStream(
	req *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse],
) error {
	return s.stream(stream.Context(), req, func(chunk *pb.RangeResponse) error {
		return stream.Send(&pb.RangeStreamResponse{RangeResponse: chunk})
	})
}

func (s listingKV) stream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeResponse) error,
) error {
	rest, _ := s.Range(ctx, req)
	for chunk := 0; ; chunk++ {
		s.before(ctx, chunk)
		if len(rest.Kvs) <= keysPerChunk {
			return send(proto.CloneOf(rest))
		}
		if err := send(&pb.RangeResponse{Kvs: rest.Kvs[:keysPerChunk]}); err != nil {
			return err
		}
		rest.Kvs = rest.Kvs[keysPerChunk:]
	}
}

type listingPast struct {
	keyspb.UnimplementedPastServer
	kv listingKV
}

func (s listingPast) Range(
	req *keyspb.PastRangeRequest, stream grpc.ServerStreamingServer[keyspb.PastRangeResponse],
) error {
	return s.kv.stream(stream.Context(), req.Range, func(chunk *pb.RangeResponse) error {
		return stream.Send(&keyspb.PastRangeResponse{Range: chunk, Revision: listedRevision})
	})
}

func serveListing(t *testing.T, before func(ctx context.Context, chunk int)) (endpoint string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, kv := grpc.NewServer(), listingKV{before: before}
	pb.RegisterKVServer(server, kv)
	keyspb.RegisterPastServer(server, listingPast{kv: kv})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// notifyingWriter calls onWrite at each write.
type notifyingWriter struct {
	text    strings.Builder
	onWrite func()
}

func (w *notifyingWriter) Write(b []byte) (int, error) {
	w.onWrite()
	return w.text.Write(b)
}

// checkList runs get with a limit that omits one key, and checks its output.
func checkList(t *testing.T, onWrite func(), args ...string) {
	t.Helper()
	const limit = listedKeys - 1
	cmd, out := NewGetCommand(), &notifyingWriter{onWrite: onWrite}
	cmd.SetOut(out)
	cmd.SetArgs(append(args, "--prefix", "/", "-o", "json", "--limit", fmt.Sprint(limit)))
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	var got struct {
		Revision, Count int
		More            bool
		KVs             []struct{ Key string }
	}
	err := json.Unmarshal([]byte(out.text.String()), &got)
	if err != nil || got.Revision != listedRevision || got.Count != listedKeys || !got.More ||
		len(got.KVs) != limit {
		t.Fatalf("%d of %d keys at revision %d, more: %t, %v", len(got.KVs), got.Count,
			got.Revision, got.More, err)
	}
	for i, kv := range got.KVs {
		if kv.Key != fmt.Sprintf("/%03d", i) {
			t.Fatalf("key %d is %s", i, kv.Key)
		}
	}
}

func TestListMovesOnFromAMemberThatHangs(t *testing.T) {
	for name, c := range map[string]struct {
		hangsAt int
		args    []string
	}{
		"after the first page": {0, nil},
		"midway":               {1, nil},
		"in the past":          {2, []string{"--at", "1m"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hanging := serveListing(t, func(ctx context.Context, chunk int) {
				if chunk == c.hangsAt {
					<-ctx.Done()
				}
			})
			healthy := serveListing(t, func(context.Context, int) {})
			checkList(t, func() {},
				append(c.args, "--timeout", "2s", "--endpoints", hanging+","+healthy)...)
		})
	}
}

func TestGetPrintsThePastWhileItArrives(t *testing.T) {
	printed := make(chan struct{})
	endpoint := serveListing(t, func(ctx context.Context, chunk int) {
		if chunk == 3 { // the last one
			select {
			case <-printed:
			case <-ctx.Done():
				t.Error("nothing was printed before the end of the range")
			}
		}
	})
	checkList(t, sync.OnceFunc(func() { close(printed) }), "--at", "1m", "--endpoints", endpoint)
}
