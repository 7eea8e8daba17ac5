package budget

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

// queuedListener accepts the given connections, and then fails.
type queuedListener struct {
	net.Listener
	conns []net.Conn
}

func (l *queuedListener) Accept() (net.Conn, error) {
	if len(l.conns) == 0 {
		return nil, net.ErrClosed
	}
	conn := l.conns[0]
	l.conns = l.conns[1:]
	return conn, nil
}

func TestListenersShareTheConnectionLimit(t *testing.T) {
	var log bytes.Buffer
	limit := NewConnections(1, slog.New(slog.NewTextHandler(&log, nil)))
	connect := func() (client, server net.Conn) {
		client, waiting := net.Pipe()
		server, _ = limit.Listen(&queuedListener{conns: []net.Conn{waiting}}).Accept()
		return client, server
	}
	_, first := connect()
	for range 2 {
		client, server := connect()
		if server != nil {
			t.Fatal("a connection above the limit was accepted")
		}
		if _, err := io.ReadAll(client); err != nil {
			t.Fatal(err)
		}
	}
	if got := strings.Count(log.String(), "--memory-budget"); got != 1 {
		t.Errorf("logged %d warnings: %s", got, &log)
	}
	_, _ = first.Close(), first.Close()
	_, second := connect()
	if _, third := connect(); second == nil || third != nil {
		t.Errorf("after closing one connection twice: accepted %v and %v", second, third)
	}
}
