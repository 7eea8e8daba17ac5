package servecmd

import (
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// TestGateway connects clients through a gateway while one of its members is down.
func TestGateway(t *testing.T) {
	member, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	go func() { // echoes the request after the client's half-close
		for {
			conn, err := member.Accept()
			if err != nil {
				return
			}
			text, _ := io.ReadAll(conn)
			_, _ = conn.Write(append([]byte("you said "), text...))
			conn.Close()
		}
	}()
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone.Close()
	g, err := newProxy([]string{gone.Addr().String(), "http://" + member.Addr().String()}, time.Minute,
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- g.Serve(ctx, l) }()

	for range 4 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, "hello"); err != nil {
			t.Fatal(err)
		}
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		answer, err := io.ReadAll(conn)
		if err != nil || string(answer) != "you said hello" {
			t.Errorf("answer %q, %v", answer, err)
		}
		conn.Close()
	}
	if g.members[0].failed.Load() == 0 {
		t.Error("the member that is down was never tried")
	}

	held, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Serve returned %v", err)
	}
}

// A member resets the connection of a response over HTTP/1.0 that it has cut off.
func TestProxyPassesOnAReset(t *testing.T) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	member, l := listen(), listen()
	g, err := newProxy([]string{member.Addr().String()}, time.Minute, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = g.Serve(t.Context(), l) }()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	served, err := member.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(served, "half")
	if _, err := io.ReadFull(client, make([]byte, len("half"))); err != nil {
		t.Fatal(err)
	}
	netutil.Reset(served)
	if _, err := io.ReadAll(client); err == nil {
		t.Error("the client saw a regular end")
	}
}
