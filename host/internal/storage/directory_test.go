package storage

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// TestCorruptPointerIsRejected flips each bit of a pointer file, and truncates it at each length.
func TestCorruptPointerIsRejected(t *testing.T) {
	m := stateDir{fs: vfs.NewMem()}
	read := func(content []byte) (string, error) {
		if err := disk.Replace(m.fs, currentFile, bytes.NewReader(content)); err != nil {
			t.Fatal(err)
		}
		line, _, err := m.readPointer(currentFile)
		return line, err
	}
	whole := []byte(encodePointer("db-2"))
	if got := strings.TrimSpace(string(whole[:1024])); got != "db-2" {
		t.Errorf("release 8451e20 would read %q", got)
	}
	for _, valid := range [][]byte{whole, []byte("db-2\n")} {
		if line, err := read(valid); line != "db-2" || err != nil {
			t.Errorf("%q, %v", line, err)
		}
	}
	for at := range whole {
		corrupt := [][]byte{whole[:at]}
		for bit := range 8 {
			flipped := bytes.Clone(whole)
			flipped[at] ^= 1 << bit
			corrupt = append(corrupt, flipped)
		}
		for _, content := range corrupt {
			if line, err := read(content); err == nil {
				t.Fatalf("corruption at byte %d is read as %q", at, line)
			}
		}
	}
}
