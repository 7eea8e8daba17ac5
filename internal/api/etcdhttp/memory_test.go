package etcdhttp

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/util/budget"
)

func smallMemory() Memory {
	return Memory{
		Bodies: budget.New(1 << 20), Responses: budget.New(1 << 20), MaxRequestBytes: 1 << 20,
	}
}

func TestJSONElementsAreCountedBeforeDecoding(t *testing.T) {
	body := `{"success":[` + strings.Repeat("{},", grpcserver.MaxElements) + `{}]}`
	m := &boundedMarshaler{Marshaler: jsonMarshaler(), maxBytes: 4 << 20}
	req := &pb.TxnRequest{}
	err := m.NewDecoder(strings.NewReader(body)).Decode(req)
	if err == nil || !strings.Contains(err.Error(), "too many operations") || req.Success != nil {
		t.Errorf("%d operations were decoded: %v", len(req.Success), err)
	}
}

func TestBodiesShareABudget(t *testing.T) {
	memory := smallMemory()
	h := memory.Limit(gatewayOf(t, 1<<20))
	memory.Bodies.Add(memory.Bodies.Limit() - 100<<10) // held by other requests
	expanding := `{"success":[` + strings.Repeat("{},", 2000) + `{}]}`
	if got := do(h, "POST", "/v3/kv/txn", expanding); !strings.HasPrefix(got, "429") {
		t.Errorf("a small body that decodes to more than is left: %s", got)
	}
	if got := do(h, "POST", "/v3/kv/put", `{"key":"YQ=="}`); !strings.HasPrefix(got, "200") {
		t.Errorf("a small request: %s", got)
	}
	stream := strings.Repeat(`{"create_request":{"key":"`+strings.Repeat("A", 4000)+`"}}`, 50)
	if got := do(h, "POST", "/v3/watch", stream); strings.Count(got, "created") != 50 {
		t.Errorf("a stream must hold one message at a time: %s", got)
	}
	if leaked := memory.Bodies.Used() - (memory.Bodies.Limit() - 100<<10); leaked != 0 {
		t.Errorf("%d bytes were not released", leaked)
	}
}

func TestLargeBodiesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := smallMemory().Limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if _, err := io.ReadAll(r.Body); err != nil {
				t.Error(err)
			}
			<-time.After(time.Second)
		}))
		began, done := time.Now(), make(chan string)
		for range 3 {
			go func() { done <- do(h, "PUT", "/kv/a", strings.Repeat("x", 150<<10)) }()
		}
		for range 3 {
			<-done
		}
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("three bodies, of which one fits at a time, took %v", took)
		}
	})
}

func TestWaitingStreamResponsesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, fitting = 100 << 10, 10
		responses, conn := budget.New(fitting*size), &gatewayConn{}
		responses.Add(responses.Limit()) // held by clients that do not read
		done := make(chan error, fitting+1)
		for range fitting + 1 {
			go func() {
				memory := responses.NewReservation(1)
				defer memory.Release()
				done <- conn.charge(budget.NewContext(t.Context(), memory), size)
			}()
		}
		if synctest.Wait(); len(done) != 1 || !errors.Is(<-done, budget.ErrExhausted) {
			t.Fatal("exactly one response must be rejected without waiting")
		}
		responses.Add(-responses.Limit())
		for range fitting {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestJoinGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		joined, began := make(chan struct{}), time.Now()
		gate := &JoinGate{Joined: joined, Expected: began.Add(time.Second)}
		h := gate.REST(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		get := func(target string) int {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", target, nil))
			return w.Code
		}
		stale, first, second := get("/kv/a?stale"), get("/kv/a"), get("/kv/a")
		if took := time.Since(began); stale != 200 || first != 503 || second != 503 ||
			took != time.Second {
			t.Errorf("got %d, %d and %d after %v", stale, first, second, took)
		}
		gate.Expected = time.Now().Add(time.Minute)
		time.AfterFunc(time.Second, func() { close(joined) })
		if err := gate.admitCall(context.Background(), pb.KV_Put_FullMethodName, nil); err != nil {
			t.Errorf("a request during a normal start: %v", err)
		}
	})
}

// FuzzElementCounter compares the counter with the standard library's tokenizer.
func FuzzElementCounter(f *testing.F) {
	f.Add(`{"a\\":[{},"\"{",{"b":{}}]}`, uint8(4))
	f.Fuzz(func(t *testing.T, text string, cut uint8) {
		if !json.Valid([]byte(text)) {
			return
		}
		want, d := 0, json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		for token, err := d.Token(); err == nil; token, err = d.Token() {
			if token == json.Delim('{') {
				want++
			}
		}
		var c elementCounter
		at := min(int(cut), len(text))
		c.scan([]byte(text[:at]))
		if c.scan([]byte(text[at:])); c.objects != want {
			t.Errorf("%s: counted %d objects, want %d", text, c.objects, want)
		}
	})
}

func TestReadinessFollowsTheJoinGate(t *testing.T) {
	joined := make(chan struct{})
	handler := NewMonitoring(Config{Member: (&JoinGate{Joined: joined}).Member(&fakeMember{})})
	expect := func(status int, paths ...string) {
		t.Helper()
		for _, path := range paths {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			if w.Code != status {
				t.Errorf("%s: got status %d, want %d", path, w.Code, status)
			}
		}
	}
	expect(http.StatusOK, "/livez", "/health?serializable=true")
	expect(http.StatusServiceUnavailable, "/readyz", "/health")
	close(joined)
	expect(http.StatusOK, "/readyz", "/health")
}
