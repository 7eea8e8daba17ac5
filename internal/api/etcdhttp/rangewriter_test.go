package etcdhttp

import (
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// serveParts sends as many parts as the limit of a range says, if its client accepts them. It fails
// afterward if the range has a revision.
func serveParts(_ any, stream grpc.ServerStream) error {
	req := &pb.RangeRequest{}
	if err := stream.RecvMsg(req); err != nil {
		return err
	}
	header := &pb.ResponseHeader{Revision: 7}
	if metadata.ValueFromIncomingContext(stream.Context(), "kvorum-range-parts") != nil {
		for i := range req.Limit {
			kvs := []*mvccpb.KeyValue{{Key: req.Key, Version: i + 1}}
			if err := stream.SendMsg(&pb.RangeResponse{Header: header, Kvs: kvs}); err != nil {
				return err
			}
		}
	}
	if req.Revision != 0 {
		return rpctypes.ErrGRPCCorrupt
	}
	return stream.SendMsg(&pb.RangeResponse{Header: header, Count: 9})
}

func gatewayOfParts(t *testing.T) http.Handler {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	g := grpc.NewServer(grpc.UnknownServiceHandler(serveParts))
	go func() { _ = g.Serve(l) }()
	t.Cleanup(g.Stop)
	conn, err := Dial(l)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	joined := make(chan struct{})
	close(joined)
	return handlerOf(t, Config{
		Member: &fakeMember{}, Gateway: GuardGateway(conn, &JoinGate{Joined: joined}),
	})
}

// chargedWriter records the least memory that was charged during a large write.
type chargedWriter struct {
	*httptest.ResponseRecorder
	responses  *budget.Budget
	leastBytes int64
}

func (w *chargedWriter) Write(b []byte) (int, error) {
	if len(b) > budget.SmallBytes {
		w.leastBytes = min(w.leastBytes, w.responses.Used())
	}
	return w.ResponseRecorder.Write(b)
}

func TestPartsAreCharged(t *testing.T) {
	const keyBytes = 100_000
	memory := smallMemory()
	w := &chargedWriter{httptest.NewRecorder(), memory.Responses, math.MaxInt64}
	request := `{"limit":3,"key":"` + strings.Repeat("AAAA", keyBytes/3) + `"}`
	memory.Limit(gatewayOfParts(t)).ServeHTTP(w,
		httptest.NewRequest("POST", "http://localhost/v3/kv/range", strings.NewReader(request)))
	if w.leastBytes < 3*keyBytes || w.leastBytes > 10*keyBytes || memory.Responses.Used() != 0 {
		t.Errorf("%d bytes were charged, and %d remain", w.leastBytes, memory.Responses.Used())
	}
	if got := w.Result().Header.Get("Grpc-Metadata-Content-Type"); got != "application/grpc" {
		t.Errorf("the metadata has the content type %q", got)
	}
}

func TestRangeInParts(t *testing.T) {
	server := httptest.NewServer(gatewayOfParts(t))
	defer server.Close()
	read := func(r io.Reader) string {
		body, err := io.ReadAll(r)
		if err != nil {
			return "broken"
		}
		return strings.ReplaceAll(string(body), " ", "") // protojson adds spaces in some builds
	}
	const noPairs = `{"header":{"revision":"7"},"count":"9"}`
	for request, want := range map[string]string{
		`{}`: noPairs,
		`{"limit":2}`: `{"header":{"revision":"7"},"kvs":[{"version":"1"},{"version":"2"}],` +
			`"count":"9"}`,
		`{"revision":1}`:              `{"code":15,"message":"etcdserver:corruptcluster"}`,
		`{"revision":1,"limit":1}`:    "broken",
		`{"revision":1,"limit":1000}`: "broken",
	} {
		got := "broken"
		resp, err := http.Post(server.URL+"/v3/kv/range", "", strings.NewReader(request))
		if err == nil {
			got = read(resp.Body)
			resp.Body.Close()
		}
		if got != want {
			t.Errorf("%s: got %.200s, want %s", request, got, want)
		}
	}
}
