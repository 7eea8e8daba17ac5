package demo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host"
)

func TestForeignDirectoryIsRejectedWithTheProgramsFlag(t *testing.T) {
	o := Options{ID: "node0", Dir: t.TempDir(), Raft: "127.0.0.1:1"}
	data := filepath.Join(o.Dir, o.ID)
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "letter"), []byte("Dear"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, err := Start(t.Context(), o, host.InMemory(new(stateless)), nil)
	if err == nil || !strings.Contains(err.Error(), "set -dir to") {
		t.Errorf("got %v", err)
	}
}
