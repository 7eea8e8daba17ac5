package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"
)

// TestInspectStopsAtTheFirstSignal interrupts commands that are blocked on their output.
func TestInspectStopsAtTheFirstSignal(t *testing.T) {
	dir := servedDirectory(t)
	for _, line := range []string{"inspect", "inspect log", "inspect state"} {
		ctx, cancel := context.WithCancel(t.Context())
		reader, out := io.Pipe()
		defer reader.Close()
		defer time.AfterFunc(10*time.Second, func() { reader.Close() }).Stop()
		go func() {
			_, _ = reader.Read(nil)
			cancel()
		}()
		var errOut strings.Builder
		status := run(ctx, append(strings.Fields(line), dir), nil, out, &errOut)
		if status != exitFailure || !strings.Contains(errOut.String(), "interrupted") {
			t.Errorf("%s: exit status %d: %s", line, status, &errOut)
		}
	}
}

// TestSignalInterruptsInput interrupts commands that wait for more standard input.
func TestSignalInterruptsInput(t *testing.T) {
	for _, line := range []string{"put k -", "txn", "subtree import -", "get k --user=u"} {
		ctx, cancel := context.WithCancel(t.Context())
		in, writer := io.Pipe()
		defer in.Close()
		defer time.AfterFunc(10*time.Second, func() { in.Close() }).Stop()
		go func() {
			_, _ = writer.Write([]byte("x"))
			cancel()
		}()
		var errOut strings.Builder
		args := append(strings.Fields(line), "--endpoints="+freeAddress(t))
		if run(ctx, args, in, io.Discard, &errOut) == 0 ||
			!strings.Contains(errOut.String(), "interrupted") {
			t.Errorf("%s: %s", line, &errOut)
		}
	}
}
