package host

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/test/bufconn"
)

// sharedText is a log output that can be read while a member writes to it.
type sharedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *sharedText) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *sharedText) contains(part string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.text.String(), part)
}

func TestDataOfAnotherProgramIsReported(t *testing.T) {
	dir := t.TempDir()
	warns := func(program string) bool {
		var log sharedText
		m, err := openAs(program, Config{
			ID: "a", DataDir: dir, Bootstrap: true, State: InMemory(&echo{}),
			Listener: bufconn.Listen(1), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		return log.contains("another program")
	}
	if warns("words") {
		t.Error("a warning for a new directory")
	}
	if warns("words") {
		t.Error("a warning for the program's own data")
	}
	if !warns("jobqueue") {
		t.Error("no warning for the data of words")
	}
	if err := os.RemoveAll(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	if warns("orderbook") {
		t.Error("a warning although the data was deleted")
	}
}
