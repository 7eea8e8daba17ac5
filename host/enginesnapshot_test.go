package host

import (
	"bufio"
	"bytes"
	"io"
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

// FuzzEngineSnapshot checks that a snapshot is read back exactly, and never after it was truncated
// or changed.
func FuzzEngineSnapshot(f *testing.F) {
	for at := range uint(40) {
		f.Add([]byte("data"), at, byte(1))
	}
	f.Add(make([]byte, engineChunkBytes+1), uint(100), byte(128))
	f.Fuzz(func(t *testing.T, data []byte, at uint, flip byte) {
		pos := group.Position{Index: 5, Term: 2}
		read := func(snapshot []byte) ([]byte, error) {
			r := &checksumReader{from: bufio.NewReader(bytes.NewReader(snapshot))}
			if err := r.readHeader(engineMagic, pos); err != nil {
				return nil, err
			}
			return io.ReadAll(&chunkReader{from: r})
		}
		var b bytes.Buffer
		view := &engineView{stream: io.NopCloser(bytes.NewReader(data)), pos: pos}
		if _, err := view.WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		snapshot := b.Bytes()
		if got, err := read(snapshot); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("read %d of %d bytes: %v", len(got), len(data), err)
		}
		at %= uint(len(snapshot))
		if _, err := read(snapshot[:at]); err == nil {
			t.Error("a truncated snapshot was accepted")
		}
		snapshot[at] ^= flip
		if _, err := read(snapshot); err == nil && flip != 0 {
			t.Error("a corrupt snapshot was accepted")
		}
	})
}
