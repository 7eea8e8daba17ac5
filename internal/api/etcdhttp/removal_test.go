package etcdhttp

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestRemovalGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gate RemovalGate
		handler := gate.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			<-time.After(time.Second)
		}))
		expect := func(method, path string, want int) {
			w := httptest.NewRecorder()
			if handler.ServeHTTP(w, httptest.NewRequest(method, path, nil)); w.Code != want {
				t.Errorf("%s %s: got status %d, want %d", method, path, w.Code, want)
			}
		}
		began := time.Now()
		go expect(http.MethodPut, "/kv/in-flight", http.StatusOK)
		synctest.Wait()
		if gate.Close(t.Context(), time.Minute); time.Since(began) < time.Second {
			t.Error("Close did not wait for the write in flight")
		}
		expect(http.MethodPut, "/kv/a", http.StatusServiceUnavailable)
		expect(http.MethodPost, "/v3/kv/txn", http.StatusServiceUnavailable)
		expect(http.MethodGet, "/kv/a", http.StatusOK)
		expect(http.MethodPost, "/v3/cluster/member/remove", http.StatusOK)
		<-time.After(time.Minute)
		expect(http.MethodPut, "/kv/a", http.StatusOK)
	})
}
