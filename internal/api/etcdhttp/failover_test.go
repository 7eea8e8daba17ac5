package etcdhttp

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
)

func TestUnavailableMemberClosesOnlyPatronisConnection(t *testing.T) {
	respond := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.RawQuery)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "body")
		if err := http.NewResponseController(w).Flush(); err != nil {
			t.Error(err)
		}
	})
	server := httptest.NewServer(NewServer(respond, slog.New(slog.DiscardHandler)).Handler)
	defer server.Close()
	const patroni = "Patroni/3.0.2 Python/3.11.2 Linux"
	for _, c := range []struct {
		agent, target string
		want          int // 0 for a network error
	}{
		{patroni, "/v3/kv/txn?503", 0},
		{patroni, "/v3beta/lease/keepalive?503", 0},
		{patroni, "/v3/kv/txn?200", 200},
		{patroni, "/v3/kv/txn?401", 401},
		{patroni, "/health?503", 503},
		{"curl/8.0", "/v3/kv/txn?503", 503},
	} {
		req, err := http.NewRequestWithContext(t.Context(), "POST", server.URL+c.target, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("User-Agent", c.agent)
		got := 0
		if resp, err := server.Client().Do(req); err == nil {
			got = resp.StatusCode
			if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "body" {
				t.Errorf("%+v: got the body %q, %v", c, body, err)
			}
			_ = resp.Body.Close()
		}
		if got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
