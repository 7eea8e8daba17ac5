package main

import (
	"bytes"
	"os/exec"
	"runtime"
	"testing"
)

func TestPeakRSSExcludesTheParent(t *testing.T) {
	const parentBytes = 64 << 20
	ballast := bytes.Repeat([]byte{1}, parentBytes)
	defer runtime.KeepAlive(ballast)
	// The command lives until it has been sampled, unless the test is stalled for its whole life.
	for range 10 {
		peak, err := runForPeakRSS(exec.Command("sleep", "0.1"))
		if err != nil || peak >= parentBytes {
			t.Fatalf("the command has taken %d bytes (%v)", peak, err)
		}
		if peak > 0 {
			return
		}
	}
	t.Error("the command was never sampled")
}
