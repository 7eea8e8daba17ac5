package differential

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"
)

// TestWebsocketWatch compares the gateway's responses over a WebSocket.
func TestWebsocketWatch(t *testing.T) {
	compare(t, func(s *script) {
		s.call(put("ws", "1"))
		rev := s.base + 1
		create := fmt.Sprintf(`{"create_request":{"key":"d3M=","start_revision":"%d"}}`, rev)
		s.record("watch", overWebsocket(s, "/v3/watch", 2, create))
		s.record("two requests",
			overWebsocket(s, "/v3/watch", 2, `{"create_request":{"key":"d3M="}}`,
				`{"create_request":{"key":"d3M=","watch_id":"9"}}`))
		s.record("one request in two messages",
			overWebsocket(s, "/v3/watch", 1, `{"create_request":`, `{"key":"d3M="}}`))
		s.record("two requests in one message",
			overWebsocket(s, "/v3/watch", 2,
				`{"create_request":{"key":"d3M="}}{"create_request":{"key":"d3M="}}`))
		s.record("with a token, without authentication",
			overWebsocket(s, "/v3/watch?Bearer", 1, `{"create_request":{"key":"d3M="}}`))
		s.record("cancel",
			overWebsocket(s, "/v3/watch", 2, `{"create_request":{"key":"d3M=","watch_id":"5"}}`,
				`{"cancel_request":{"watch_id":"5"}}`))
		s.record("keep alive",
			overWebsocket(s, "/v3/lease/keepalive", 2, `{"ID":"12345"}`, `{"ID":"12346"}`))
		s.record("no such path", overWebsocket(s, "/v3/nothing", 1, `{}`))
		s.record("another path", overWebsocket(s, "/nothing", 1, `{}`))
	})
}

// websocketTimeout bounds the wait for responses.
const websocketTimeout = 10 * time.Second

// overWebsocket sends messages and returns the first n responses, or the error that ended the
// stream early. If path ends in ?Bearer, the request carries an auth token.
func overWebsocket(s *script, path string, n int, messages ...string) string {
	path, token, _ := strings.Cut(path, "?")
	cfg, err := websocket.NewConfig("ws://"+s.side.cluster.Members[0].Client+path,
		"http://localhost:8080") // unlike etcd, Kvorum rejects pages of other hosts
	if err != nil {
		return err.Error()
	}
	if token != "" {
		cfg.Protocol = []string{token, "of-nobody"}
	}
	conn, err := cfg.DialContext(s.ctx)
	if err != nil {
		return "no websocket"
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(websocketTimeout)); err != nil {
		return err.Error()
	}
	text := fmt.Sprintln(conn.Config().Protocol)
	for _, m := range messages {
		if err := websocket.Message.Send(conn, m); err != nil {
			return text + "closed"
		}
	}
	for range n {
		var answer string
		if err := websocket.Message.Receive(conn, &answer); errors.Is(err, os.ErrDeadlineExceeded) {
			return text + "silence"
		} else if err != nil {
			return text + "closed"
		}
		text += httpMasks.ReplaceAllString(compactJSON(answer), `"$1":N`)
	}
	return text
}
