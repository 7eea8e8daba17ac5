package etcdhttp

import (
	"bufio"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
)

func TestForwardedConnectionIsDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := NewServer(http.NotFoundHandler(), slog.New(slog.DiscardHandler))
		defer server.Close()
		inbox, forwards := portmux.NewInbox(new(net.TCPAddr)), new(portmux.Forwards)
		go func() { _ = server.Serve(inbox) }()
		connect := func(proxy string) net.Conn {
			client, conn := net.Pipe()
			inbox.Deliver(forwards.Add(conn, proxy, new(net.TCPAddr), nil))
			return client
		}
		busy, idle, other := connect("a"), connect("a"), connect("b")
		forwards.Drain("a")
		for conn, want := range map[net.Conn]bool{busy: true, other: false} {
			_, _ = io.WriteString(conn, "GET /any-path HTTP/1.1\r\nHost: a\r\n\r\n")
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || resp.Close != want {
				t.Fatalf("got %+v and %v, want Close to be %t", resp, err, want)
			}
			_ = resp.Body.Close()
		}
		_ = idle.SetDeadline(time.Now().Add(2 * drainTimeout))
		if _, err := idle.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the idle connection returned %v", err)
		}
	})
}

func TestOnlyCompleteWritesExtendAShutdown(t *testing.T) {
	for path, want := range map[string]bool{"/v3/kv/put": true, "/v3/watch": false} {
		synctest.Test(t, func(t *testing.T) {
			writes := new(Writes)
			handler := writes.Track(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.ReadAll(r.Body)
				<-t.Context().Done()
			}))
			body, upload := io.Pipe()
			go handler.ServeHTTP(nil, httptest.NewRequest(http.MethodPost, path, body))
			if synctest.Wait(); writes.IsExecuting() {
				t.Errorf("%s is executing during its upload", path)
			}
			_ = upload.Close()
			if synctest.Wait(); writes.IsExecuting() != want {
				t.Errorf("%s: executing is %t", path, !want)
			}
		})
	}
}
