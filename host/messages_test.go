package host_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/replica/archive"
)

// TestArchiveOfAnotherGroup checks that a re-created group that finds its predecessor's archive
// logs a remedy that applies to package host.
func TestArchiveOfAnotherGroup(t *testing.T) {
	t.Parallel()
	place, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	ctx := within(t)
	refused := make(chan string, 1)
	cfg := host.Config{Bootstrap: true, Archive: &archive.Config{
		Store:  place,
		Logger: slog.New(slog.NewTextHandler(lineFilter{"archiving is stopped", refused}, nil)),
	}}
	g := newGroup(t)
	m := g.start("a", cfg)
	_, at, err := m.ProposeIndexed(ctx, []byte("5"))
	if err == nil {
		err = m.Archive().Wait(ctx, at)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	g.network.Wipe("a")
	_ = g.start("a", host.Config{Bootstrap: true}).Close() // it could not bootstrap with the archive
	m = g.start("a", cfg)
	if err := m.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	select {
	case line := <-refused:
		if !strings.Contains(line, "host.Recall") || strings.Contains(line, "--") {
			t.Error(line)
		}
	case <-ctx.Done():
		t.Fatal("no rejection was logged")
	}
}

// lineFilter forwards the log lines that contain a substring.
type lineFilter struct {
	substring string
	to        chan<- string
}

func (l lineFilter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), l.substring) {
		select {
		case l.to <- string(b):
		default: // a line is already pending
		}
	}
	return len(b), nil
}

// TestErrorsUseHostTerms checks that errors use the flags and terms of package host.
func TestErrorsUseHostTerms(t *testing.T) {
	network := hosttest.NewNetwork()
	cfg := network.Config("a", host.Config{Bootstrap: true, State: host.InMemory(&counter{})})
	err := cfg.FS.MkdirAll("data/a", 0o700)
	if err == nil {
		_, err = cfg.FS.Create("data/a/notes", vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := host.Open(cfg); err == nil || !strings.Contains(err.Error(), "--raft_data_dir") {
		t.Errorf("a foreign directory: %v", err)
	}
	a := newGroup(t).start("a", host.Config{Bootstrap: true})
	err = a.Add(within(t), "a=b", "a:1")
	if err == nil || strings.Contains(err.Error(), "malformed") {
		t.Errorf("a member under another name: %v", err)
	}
}
