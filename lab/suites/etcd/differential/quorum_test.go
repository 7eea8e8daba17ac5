package differential

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// noQuorumTimeout is the client's deadline for requests without quorum. It is far above the
// server's own timeout.
const noQuorumTimeout = time.Minute

// TestWithoutQuorum kills two of three members. The survivor must reject writes and linearizable
// reads and must still serve serializable reads.
func TestWithoutQuorum(t *testing.T) {
	t.Parallel()
	s := startWithoutQuorum(t)
	ctx, cancel := context.WithTimeout(t.Context(), noQuorumTimeout)
	defer cancel()
	kv := s.kv(0)

	// Send them concurrently, because each waits for the server's timeout.
	var wg sync.WaitGroup
	for what, call := range map[string]func() error{
		"put": func() error { _, err := kv.Put(ctx, put("k", "after")); return err },
		"txn": func() error {
			_, err := kv.Txn(ctx, &pb.TxnRequest{Success: ops(opPut(put("k", "after")))})
			return err
		},
		"delete": func() error {
			_, err := kv.DeleteRange(ctx, del("k", ""))
			return err
		},
		"linearizable range": func() error { _, err := kv.Range(ctx, get("k", "")); return err },
	} {
		wg.Go(func() { wantUnavailable(t, what, call()) })
	}
	url := "http://" + s.cluster.Members[0].Client + "/kv/k"
	if shared.subjectIsKvorum {
		wg.Go(func() { wantRESTUnavailable(ctx, t, http.MethodPut, url) })
		wg.Go(func() { wantRESTUnavailable(ctx, t, http.MethodDelete, url) })
		wg.Go(func() { wantRESTUnavailable(ctx, t, http.MethodGet, url) })
	}
	wg.Wait()

	r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "before" {
		t.Errorf("serializable range without a quorum: %v, %v; want the value written before", r,
			err)
	}
	if ctx.Err() != nil {
		t.Errorf("the member took longer than %v to reject the requests", noQuorumTimeout)
	}
	if shared.subjectIsKvorum {
		if code, _, body, err := rest(ctx, http.MethodGet, url+"?stale", ""); err != nil ||
			code != http.StatusOK || body != "before" {
			t.Errorf("REST get with ?stale: status %d, %q, %v; want 200 and the value written "+
				"before", code, body, err)
		}
	}
	if !s.cluster.Members[0].Running() {
		t.Errorf("the surviving member exited:\n%s", s.cluster.Members[0].LogTail())
	}
}

// startWithoutQuorum starts three members, writes k=before, and kills two of them.
func startWithoutQuorum(t *testing.T) *side {
	t.Helper()
	s := newSide(t, "subject", shared.subject, 3)
	startSides(s)
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	if _, err := s.kv(1).Put(ctx, put("k", "before")); err != nil {
		t.Fatal(err)
	}
	catchUp(ctx, s.kv(0))
	s.cluster.Kill(s.cluster.Members[1:]...)
	return s
}

// wantUnavailable checks for the code Unavailable. For etcd, a server-side DeadlineExceeded is also
// accepted.
func wantUnavailable(t *testing.T, what string, err error) {
	t.Helper()
	code := status.Code(err)
	if code != codes.Unavailable && (shared.subjectIsKvorum || code != codes.DeadlineExceeded) {
		t.Errorf("%s without a quorum: %v; want an error with the code Unavailable", what, err)
	}
}

// wantRESTUnavailable checks that the REST API returns 503 with a JSON error.
func wantRESTUnavailable(ctx context.Context, t *testing.T, method, url string) {
	t.Helper()
	code, kind, body, err := rest(ctx, method, url, "after")
	var reason map[string]any
	if err != nil || code != http.StatusServiceUnavailable ||
		!strings.HasPrefix(kind, "application/json") ||
		json.Unmarshal([]byte(body), &reason) != nil || len(reason) == 0 {
		t.Errorf("REST %s without a quorum: status %d, %s, %q, %v; want 503 with a reason in JSON",
			method, code, kind, body, err)
	}
}

// rest makes one HTTP request and returns its status, content type and body.
func rest(
	ctx context.Context, method, url, body string,
) (code int, kind, answer string, err error) {
	if method == http.MethodGet {
		body = ""
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	return resp.StatusCode, resp.Header.Get("Content-Type"), string(text), err
}
