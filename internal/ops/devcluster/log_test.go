package devcluster

import (
	"bytes"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/updir"
)

func TestLineWriter(t *testing.T) {
	var out bytes.Buffer
	nodes := []updir.Node{{Name: "node1"}, {Name: "node10"}}
	log := newNodeLog(&out, false, &layout{Layout: updir.Layout{Nodes: nodes}})
	w := &lineWriter{log: log, name: "node1", number: 1}
	for _, piece := range []string{"one\ntw", "o\r\n", "\n", "rest"} {
		if n, err := w.Write([]byte(piece)); n != len(piece) || err != nil {
			t.Fatalf("%d, %v", n, err)
		}
	}
	w.flush()
	if got, want := out.String(),
		"node1  | one\nnode1  | two\nnode1  | \nnode1  | rest\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	out.Reset()
	for range maxLogLineBytes + 1 {
		_, _ = w.Write([]byte("x"))
	}
	if got := out.Len(); got != len("node1  | \n")+maxLogLineBytes+1 {
		t.Errorf("%d bytes were printed of a line that is too long", got)
	}
}

func TestLogColors(t *testing.T) {
	var out bytes.Buffer
	log := &nodeLog{out: &out, color: true, width: 5}
	log.line("node2", 2, []byte("text"))
	log.printf("stop")
	if got, want := out.String(),
		"\x1b[33mnode2 | \x1b[0mtext\n\x1b[1mup    | \x1b[0mstop\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
