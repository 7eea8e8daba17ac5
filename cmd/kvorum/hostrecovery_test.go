package main

import (
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host"
)

// lastCommand is an in-memory state of package host.
type lastCommand struct{ text []byte }

func (s *lastCommand) Apply(c []byte) ([]byte, error) {
	before := s.text
	s.text = append([]byte(nil), c...)
	return before, nil
}

func (s *lastCommand) Snapshot(w io.Writer) error {
	_, err := w.Write(s.text)
	return err
}

func (s *lastCommand) Restore(r io.Reader) (err error) {
	s.text, err = io.ReadAll(r)
	return err
}

// TestHostBackupAndInspect follows the library's recovery guide.
func TestHostBackupAndInspect(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for kind, state := range map[string]func() host.State{
		"InMemory": func() host.State { return host.InMemory(&lastCommand{}) },
		"OnDisk": func() host.State {
			return host.OnDisk(func(b *host.Batch, c []byte) ([]byte, error) {
				defer b.Set([]byte("last"), c)
				return b.Get([]byte("last")), nil
			})
		},
	} {
		t.Run(kind, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			open := func(cfg host.Config) (m *host.Member, address, dir string) {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				must(err)
				cfg.ID, cfg.Address, cfg.Listener, cfg.DataDir = "a", l.Addr().String(), l,
					t.TempDir()
				cfg.State, cfg.Logger = state(), slog.New(slog.DiscardHandler)
				cfg.Limits.SegmentBytes, cfg.ServeBackups = 64<<10, true
				m, err = host.Open(cfg)
				must(err)
				t.Cleanup(func() { _ = m.Close() })
				return m, cfg.Address, filepath.Join(cfg.DataDir, "a")
			}
			run := func(ok bool, want string, args ...string) {
				t.Helper()
				r := runLine(t, "", args...)
				if ok != (r.status == 0) || !strings.Contains(r.out+r.errOut, want) {
					t.Errorf("%q: %+v, expected %q", args, r, want)
				}
			}
			m, address, _ := open(host.Config{Bootstrap: true})
			value := strings.Repeat("v", 600<<10) // several messages
			_, err := m.Propose(t.Context(), []byte(value))
			must(err)
			file := filepath.Join(t.TempDir(), "backup")
			run(true, "saved", "snapshot", "save", "--timeout", "1m", "--endpoints", address, file)
			run(true, "host."+kind, "snapshot", "status", file)
			run(false, "--restore-snapshot", "restore", file)
			must(m.Close())

			m, _, dir := open(host.Config{RestoreSnapshot: file})
			if got, err := m.Propose(t.Context(), []byte("x")); err != nil || string(got) != value {
				t.Errorf("restored %d bytes, %v", len(got), err)
			}
			run(false, "stop the member", "inspect", dir)
			must(m.Close())
			run(true, "host."+kind, "inspect", dir)
			run(true, `"restored_from"`, "inspect", dir, "-o", "json")
			run(true, " command (", "inspect", "log", dir) // it may share an entry
			damaged := []string{filepath.Join(dir, "state", "state")}
			if kind == "OnDisk" {
				run(true, "last", "inspect", "state", dir)
				damaged, _ = filepath.Glob(filepath.Join(dir, "state", "db-*", "*.sst"))
			} else {
				run(false, "in-memory", "inspect", "state", dir)
			}
			for _, path := range append(damaged, file) {
				b, err := os.ReadFile(path)
				must(err)
				b[10]++ // in a table, the first data block
				must(os.WriteFile(path, b, 0o600))
			}
			run(false, "CORRUPT", "inspect", dir)
			run(false, "corrupt", "snapshot", "status", file)
		})
	}
}
