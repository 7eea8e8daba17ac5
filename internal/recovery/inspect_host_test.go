package recovery_test

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
)

// opaqueEngine is the engine of a member that starts once and receives no commands.
type opaqueEngine struct {
	host.Engine
	metadata map[string][]byte
}

func (e *opaqueEngine) Open(dir string) (map[string][]byte, error) {
	return e.metadata, os.WriteFile(filepath.Join(dir, "db"), []byte("data"), 0o600)
}

func (e *opaqueEngine) Commit(metadata map[string][]byte) error {
	e.metadata = metadata
	return nil
}

func (*opaqueEngine) Sync() error  { return nil }
func (*opaqueEngine) Close() error { return nil }

func TestDirectoryOfAnEngine(t *testing.T) {
	cfg := hosttest.NewNetwork().Config("a", host.Config{
		State: host.OnEngine(&opaqueEngine{}), Bootstrap: true,
		Logger: slog.New(slog.DiscardHandler),
	})
	cfg.FS, cfg.DataDir = nil, t.TempDir()
	m, err := host.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.WaitReady(t.Context()), m.Close()); err != nil {
		t.Fatal(err)
	}
	dir, err := inspect.OpenStopped(filepath.Join(cfg.DataDir, "a"))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	var out strings.Builder
	inspect.Check(dir).Print(&out)
	for _, want := range []string{"host.OnEngine", "not verified", "found in the Raft log"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
	if dir.PrintHostKeys(io.Discard, "", false) == nil {
		t.Error("listing the keys returned no error")
	}
}
