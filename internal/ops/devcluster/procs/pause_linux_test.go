package procs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAwaitPausedLeavesNoThreadRunning(t *testing.T) {
	m := newHelper(t, "good")
	if err := errors.Join(m.Start(), m.Ready(t.Context())); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if err := errors.Join(m.Pause(), m.AwaitPaused(time.Minute)); err != nil {
			t.Fatal(err)
		}
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", m.PID()))
		if len(threads) == 0 {
			t.Fatal("the process has no threads")
		}
		for _, path := range threads {
			if stat, err := os.ReadFile(path); !bytes.Contains(stat, []byte(") T ")) {
				t.Fatalf("a thread has not stopped: %.40s, %v", stat, err)
			}
		}
		if err := m.Resume(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.AwaitPaused(0); err == nil {
		t.Error("a resumed process counts as paused")
	}
}
