package demo

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/host"
)

func TestOnlyTheLogOfAnotherGroupIsSetAside(t *testing.T) {
	logs, first, second := t.TempDir(), t.TempDir(), t.TempDir()
	// experiment runs a member on dir, and appends text to its command log.
	experiment := func(dir, text string) {
		o := Options{ID: "node0", Dir: dir, LogFolder: logs}
		if err := o.setOldLogAside(); err != nil {
			t.Fatal(err)
		}
		m, err := host.Open(host.Config{
			ID: o.ID, DataDir: dir, Bootstrap: true, State: host.InMemory(new(stateless)),
			Listener: bufconn.Listen(1), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		(&Server{Member: m, ctx: t.Context()}).recordGroup(o)
		old, readErr := readOptional(o.logPath())
		err = errors.Join(readErr, os.WriteFile(o.logPath(), []byte(old+text), 0o600), m.Close())
		if err != nil {
			t.Fatal(err)
		}
	}
	experiment(first, "a")
	experiment(first, "b")
	experiment(second, "c") // no data
	experiment(first, "d")  // the data of another group
	log := filepath.Join(logs, "log-file-node0.txt")
	if err := os.Remove(log + groupSuffix); err != nil { // as in earlier releases
		t.Fatal(err)
	}
	experiment(first, "e")
	for suffix, want := range map[string]string{".1": "ab", ".2": "c", "": "de"} {
		if got, err := os.ReadFile(log + suffix); string(got) != want {
			t.Errorf("log%s has %q (%v), want %q", suffix, got, err, want)
		}
	}
}

type stateless struct{}

func (*stateless) Apply([]byte) ([]byte, error) { return nil, nil }
func (*stateless) Snapshot(io.Writer) error     { return nil }
func (*stateless) Restore(io.Reader) error      { return nil }

func TestDataOfAnotherProgramIsRejected(t *testing.T) {
	o := Options{ID: "node0", Dir: t.TempDir()}
	data := filepath.Join(o.Dir, o.ID)
	err := errors.Join(os.Mkdir(data, 0o700), ClaimData(o.Dir, o.ID), ClaimData(o.Dir, o.ID),
		os.WriteFile(data+".program", []byte("chat\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	err = ClaimData(o.Dir, o.ID)
	if err == nil || !strings.Contains(err.Error(), "the data of chat") {
		t.Errorf("got %v", err)
	}
	if err := errors.Join(os.Remove(data), ClaimData(o.Dir, o.ID)); err != nil {
		t.Errorf("after the deletion of the data: %v", err)
	}
}
