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
