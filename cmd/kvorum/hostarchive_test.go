package main

import (
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/replica/archive"
)

// nopStateMachine is the state machine of an application built on package host.
type nopStateMachine struct{}

func (nopStateMachine) Apply([]byte) ([]byte, error) { return nil, nil }

func (nopStateMachine) Snapshot(io.Writer) error { return nil }

func (nopStateMachine) Restore(io.Reader) error { return nil }

// TestRestoreOfHostArchive checks that restore rejects an archive written through package host,
// which holds no Kvorum data, and names the function that can read it.
func TestRestoreOfHostArchive(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for name, state := range map[string]host.State{
		"in memory": host.InMemory(nopStateMachine{}),
		"on disk":   host.OnDisk(func(*host.Batch, []byte) ([]byte, error) { return nil, nil }),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			place, err := archive.OpenDirectory(filepath.Join(dir, "archive"), true)
			if err != nil {
				t.Fatal(err)
			}
			m, err := host.Open(hosttest.NewNetwork().Config("a", host.Config{
				Bootstrap: true, State: state, Archive: &archive.Config{Store: place},
				Logger: slog.New(slog.DiscardHandler),
			}))
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			_, at, err := m.ProposeIndexed(t.Context(), nil)
			if err == nil {
				err = m.Archive().Wait(t.Context(), at)
			}
			if err != nil {
				t.Fatal(err)
			}
			r := runLine(t, "", "restore", "--from", filepath.Join(dir, "archive"),
				"--data-dir", filepath.Join(dir, "new"))
			if r.status != 1 || !strings.Contains(r.errOut, "host.Recall") ||
				strings.Contains(r.errOut, "malformed") {
				t.Error(r)
			}
		})
	}
}
