package host

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/test/bufconn"
)

func TestDataOfAnotherProgramIsRejected(t *testing.T) {
	dir := t.TempDir()
	open := func(program string, rejected bool) {
		t.Helper()
		m, err := openAs(program, Config{
			ID: "a", DataDir: dir, Bootstrap: true, State: InMemory(&echo{}),
			Listener: bufconn.Listen(1), Logger: slog.New(slog.DiscardHandler),
		})
		if err == nil {
			err = m.Close()
		}
		if (err != nil) != rejected || (rejected && !strings.Contains(err.Error(), "a.program")) {
			t.Fatalf("%s: %v", program, err)
		}
	}
	remove := func(name string) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	open("words", false)
	open("jobqueue", true)
	open("words", false)
	remove("a.program")
	open("renamed", false)
	remove("a")
	open("orderbook", false)
}
