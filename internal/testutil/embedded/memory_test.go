package embedded

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestMemoryBudgetIsValidated(t *testing.T) {
	_, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir(), MemoryBudgetBytes: 1 << 20})
	if err == nil || !strings.Contains(err.Error(), "at least 64MiB") {
		t.Errorf("got %v", err)
	}
}

func rangeThroughGateway(t *testing.T, url string, req *pb.RangeRequest) *pb.RangeResponse {
	t.Helper()
	answer, err := http.Post(url+"/v3/kv/range", "", strings.NewReader(protojson.Format(req)))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	resp := &pb.RangeResponse{}
	if err := errors.Join(err, protojson.Unmarshal(body, resp)); err != nil {
		t.Fatalf("%.200s: %v", body, err)
	}
	if got := answer.Header.Get("Content-Type"); got != "application/json" {
		t.Errorf("the content type is %q", got)
	}
	return resp
}

// TestRangeLargerThanTheBudget reads ranges whose responses exceed the 12 MiB that a member with
// the smallest budget has for them.
func TestRangeLargerThanTheBudget(t *testing.T) {
	testrun.RequireE2E(t)
	const keys = 16
	ctx, limit := bounded(t), debug.SetMemoryLimit(-1)
	clients := listen(t)
	url := "http://" + clients.Addr().String()
	m, err := kvorum.Open(kvorum.Config{
		DataDir: t.TempDir(), MemoryBudgetBytes: 64 << 20,
		ClientListeners: []net.Listener{clients}, AdvertiseClientURLs: []string{url},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if got := debug.SetMemoryLimit(-1); got != limit {
		t.Errorf("the member changed the program's memory limit to %d", got)
	}
	key := func(i int) string { return fmt.Sprintf("k%02d", i) }
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, i<<16) }
	for i := range keys {
		if _, err := m.Client().Put(ctx, key(i), string(value(i))); err != nil {
			t.Fatal(err)
		}
	}
	check := func(first, last int, opts ...clientv3.OpOption) {
		t.Helper()
		resp, err := m.Client().Get(ctx, "k", append(opts, clientv3.WithPrefix())...)
		if err != nil {
			t.Fatal(err)
		}
		want := max(first, last) - min(first, last) + 1
		if len(resp.Kvs) != want || resp.Count != keys || resp.More != (want < keys) ||
			resp.Header.MemberId == 0 || resp.Header.Revision <= keys {
			t.Fatalf("%d keys of %d, more: %v, header: %v", len(resp.Kvs), resp.Count, resp.More,
				resp.Header)
		}
		for n, kv := range resp.Kvs {
			i := first + n*(last-first)/(want-1)
			if string(kv.Key) != key(i) || !bytes.Equal(kv.Value, value(i)) ||
				kv.ModRevision != int64(i+2) {
				t.Fatalf("pair %d is %s at revision %d with %d bytes", n, kv.Key, kv.ModRevision,
					len(kv.Value))
			}
		}
	}
	check(0, keys-1)
	for _, req := range []*pb.RangeRequest{
		{}, {Limit: keys - 1}, {Limit: keys - 3, SortOrder: pb.RangeRequest_DESCEND},
	} {
		req.Key, req.RangeEnd = []byte("k"), []byte("l")
		kv := clientv3.RetryKVClient(m.Client())
		want, err := kv.Range(ctx, req, grpc.MaxCallRecvMsgSize(1<<30))
		if err != nil {
			t.Fatal(err)
		}
		got := rangeThroughGateway(t, url, req)
		got.Header.ProtoReflect().SetUnknown(want.Header.ProtoReflect().GetUnknown())
		if !proto.Equal(got, want) {
			t.Errorf("%v: the gateway returned %d keys of %d", req, len(got.Kvs), got.Count)
		}
	}
	check(0, keys-2, clientv3.WithLimit(keys-1))
	check(keys-1, 3, clientv3.WithLimit(keys-3),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	// A range that is sorted by value cannot be sent in parts. It is served only if the member has
	// memory to spare, which depends on what the rest of this process uses.
	sorted, err := m.Client().Get(ctx, "k", clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend))
	if err == nil && len(sorted.Kvs) != keys ||
		err != nil && !strings.Contains(err.Error(), "response is too large") {
		t.Errorf("a range that is sorted by value: %v", err)
	}
	if _, err := m.Client().Delete(ctx, "k", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	check(0, keys-1, clientv3.WithRev(keys+1)) // the index has no sizes for these values
}

// TestLargeRangeOutlastsRoleChange changes a role while a client has not read most of its response.
func TestLargeRangeOutlastsRoleChange(t *testing.T) {
	testrun.RequireE2E(t)
	const keys = 32 // more than the sockets buffer
	ctx := bounded(t)
	m, cfg := openSingle(t)
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := m.Client()
	for i := range keys {
		check(c.Put(ctx, fmt.Sprint("k", i), strings.Repeat("v", 1<<20)))
	}
	check(c.UserAdd(ctx, "root", "secret"))
	check(c.UserGrantRole(ctx, "root", "root"))
	check(c.AuthEnable(ctx))
	login, err := c.Authenticate(ctx, "root", "secret")
	check(nil, err)
	post := func(path, body string) *http.Response {
		req, err := http.NewRequestWithContext(ctx, "POST", cfg.AdvertiseClientURLs[0]+path,
			strings.NewReader(body))
		check(nil, err)
		req.Header.Set("Authorization", login.Token)
		resp, err := http.DefaultClient.Do(req)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v, %v", path, resp, err)
		}
		return resp
	}
	list := post("/v3/kv/range", `{"key":"aw==","range_end":"bA=="}`)
	defer list.Body.Close()
	check(nil, post("/v3/auth/role/add", `{"name":"other"}`).Body.Close())
	body, err := io.ReadAll(list.Body)
	if err != nil || !bytes.HasSuffix(body, fmt.Appendf(nil, `"count":"%d"}`, keys)) {
		t.Errorf("%d bytes, %v", len(body), err)
	}
}
