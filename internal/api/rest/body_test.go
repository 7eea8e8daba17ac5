package rest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// oneConn is a listener with a single connection.
type oneConn struct {
	conn net.Conn
	once sync.Once
	end  chan struct{}
}

func (l *oneConn) Accept() (net.Conn, error) {
	var c net.Conn
	l.once.Do(func() { c = l.conn })
	if c != nil {
		return c, nil
	}
	<-l.end
	return nil, net.ErrClosed
}

func (l *oneConn) Close() error   { close(l.end); return nil }
func (l *oneConn) Addr() net.Addr { return l.conn.LocalAddr() }

// serveOne serves h on one end of a pipe and returns the other.
func serveOne(t *testing.T, h http.Handler) (client net.Conn, stop func()) {
	t.Helper()
	client, conn := net.Pipe()
	// On synctest's fake clock, so that a server that never responds fails the test.
	_ = client.SetDeadline(time.Now().Add(10 * bodyTimeout))
	s := &http.Server{Handler: h}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.Serve(&oneConn{conn: conn, end: make(chan struct{})})
	}()
	return client, func() {
		_ = client.Close()
		_ = s.Close()
		<-ended
	}
}

func readResponse(t *testing.T, conn net.Conn) *http.Response {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp
}

// A request whose body never completes gets a timeout, and nothing is written.
func TestSlowBody(t *testing.T) {
	for target, handler := range map[string]func(*Member) http.Handler{
		"/kv/k": func(m *Member) http.Handler { return New(m, nil) }, "/k": NewRaftexample,
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newFakeMember(t)
			client, stop := serveOne(t, handler(allOf(m)))
			defer stop()
			begun := time.Now()
			_, err := fmt.Fprintf(client,
				"PUT %s HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nonly", target)
			if err != nil {
				t.Fatal(err)
			}
			resp := readResponse(t, client)
			if took := time.Since(begun); resp.StatusCode != http.StatusRequestTimeout ||
				took != bodyTimeout || m.store.Keys() != 0 {
				t.Errorf("%s: %s after %v, %d keys", target, resp.Status, took, m.store.Keys())
			}
		})
	}
}

// slowMember takes longer than bodyTimeout to commit.
type slowMember struct{ *fakeMember }

func (m slowMember) Txn(ctx context.Context, _ *pb.TxnRequest) (*pb.TxnResponse, error) {
	select {
	case <-time.After(2 * bodyTimeout):
		return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 7}}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// The deadline applies only to the body, not to the commit.
func TestBodyDeadlineEndsWithTheBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, stop := serveOne(t, New(allOf(slowMember{newFakeMember(t)}), nil))
		defer stop()
		const put = "PUT /kv/k HTTP/1.1\r\nHost: h\r\nIf-Match: *\r\nContent-Length: 5\r\n\r\nvalue"
		if _, err := io.WriteString(client, put); err != nil {
			t.Fatal(err)
		}
		if resp := readResponse(t, client); resp.StatusCode != http.StatusPreconditionFailed {
			t.Errorf("%s, want the member's response", resp.Status)
		}
	})
}
