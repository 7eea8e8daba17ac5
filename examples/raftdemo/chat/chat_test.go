package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/examples/raftdemo/demo/demotest"
	"github.com/kvorum/kvorum/host"
)

func start(t *testing.T, names ...string) *demotest.Group {
	t.Helper()
	g := demotest.New(t)
	for _, name := range names {
		h := newHistory()
		g.Start(name, host.InMemory(h), h.serve)
	}
	return g
}

// expect reads a line and compares it with want.
func expect(t *testing.T, r *bufio.Reader, want string) {
	t.Helper()
	if got, err := r.ReadString('\n'); err != nil || got != want+"\n" {
		t.Fatalf("got %q, %v, want %q", got, err, want)
	}
}

// Every client at every member gets each line once, in the same order, with its number.
func TestChatTotalOrder(t *testing.T) {
	g := start(t, "a", "b", "c")
	var conns []net.Conn
	var readers []*bufio.Reader
	for i := range g.Servers {
		conn := g.Dial(i, "-port")
		conns, readers = append(conns, conn), append(readers, bufio.NewReader(conn))
		// The response confirms that the member has registered this client.
		fmt.Fprintln(conn, "/nothing")
		if _, err := readers[i].ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	for n := 1; n <= 100; n++ {
		for _, conn := range conns {
			fmt.Fprintln(conn, "line", n)
		}
	}
	for n := 1; n <= 100; n++ {
		for _, r := range readers {
			expect(t, r, fmt.Sprintf("%d-line %d", n, n))
		}
	}
}

// A client that stops reading does not block others, even when its socket buffer is full.
func TestChatSlowReader(t *testing.T) {
	g := start(t, "a")
	slow, conn := g.Dial(0, "-port"), g.Dial(0, "-port")
	late := bufio.NewReader(slow)
	fmt.Fprintln(slow, "/from 1\n/from x")
	expect(t, late, `ERROR: expected /from NUMBER, got "/from x"`) // confirms that the replay has started
	r, long := bufio.NewReader(conn), strings.Repeat("x", 60_000)
	for n := 1; n <= 150; n++ {
		fmt.Fprintln(conn, long)
		expect(t, r, fmt.Sprintf("%d-%s", n, long))
	}
	for n := 1; n <= 150; n++ {
		expect(t, late, fmt.Sprintf("%d-%s", n, long))
	}
}

func TestChatRoomsAndReplay(t *testing.T) {
	g := start(t, "a")
	alice, bob := g.Dial(0, "-port"), g.Dial(0, "-port")
	a, b := bufio.NewReader(alice), bufio.NewReader(bob)
	fmt.Fprint(alice, "/room tea\nhi there\n/say alice 2 twice\n/say alice 2 twice\n//slash\n")
	expect(t, a, "1-hi there")
	expect(t, a, "2-twice")
	expect(t, a, "3-/slash")
	fmt.Fprint(bob, "hello\n")
	expect(t, b, "4-hello")
	fmt.Fprint(bob, "/room tea\n/from 2\n")
	expect(t, b, "2-twice")
	expect(t, b, "3-/slash")
	fmt.Fprint(alice, "bye\n")
	expect(t, a, "5-bye")
	expect(t, b, "5-bye")
	fmt.Fprintf(bob, "/from x\n%s\n/say x\n/dance\n", strings.Repeat("x", maxLineBytes+1))
	for _, want := range []string{
		`expected /from NUMBER, got "/from x"`, "line exceeds 65536 bytes",
		`expected /say SENDER N TEXT, got "/say x"`,
		"unknown command /dance: use /room NAME or /from NUMBER, or // to start a message with /",
	} {
		expect(t, b, "ERROR: "+want)
	}
}

// The history is bounded and survives a snapshot round trip.
func TestHistory(t *testing.T) {
	h := newHistory()
	for n := range maxLines + 5 {
		l := line{Op: command.Set, Key: "room", Value: fmt.Sprint(n), Port: fmt.Sprint(n / 2), ID: 1}
		if _, err := h.Apply(l.Append(nil)); err != nil {
			t.Fatal(err)
		}
		l.Port = ""
		if _, err := h.Apply(l.Append(nil)); err != nil {
			t.Fatal(err)
		}
	}
	if len(h.lines) != maxLines || len(h.sent) != maxSenders || len(h.senders) != maxSenders {
		t.Errorf("%d lines and %d senders are kept", len(h.lines), len(h.sent))
	}
	lines, upTo := h.after(0, "room")
	if oldest := h.last - maxLines + 1; len(lines) == 0 || lines[0].ID != oldest ||
		upTo != oldest+uint64(len(lines))-1 {
		t.Errorf("oldest retained line is %v", lines[:1])
	}
	var b, again bytes.Buffer
	restored := newHistory()
	if err := h.Snapshot(&b); err != nil {
		t.Fatal(err)
	}
	if err := restored.Restore(bytes.NewReader(b.Bytes())); err != nil {
		t.Fatal(err)
	}
	if err := restored.Snapshot(&again); err != nil || !bytes.Equal(again.Bytes(), b.Bytes()) ||
		restored.last != h.last {
		t.Errorf("the restored history differs: %v", err)
	}
	if err := restored.Restore(io.LimitReader(&b, 100)); err == nil {
		t.Error("a truncated snapshot was accepted")
	}
}
