package store

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// FuzzDecodePointer checks that any accepted input survives a round trip, and that all other
// input yields ErrDamaged.
func FuzzDecodePointer(f *testing.F) {
	f.Add(pointer{name: dbName(1)}.encode())
	f.Add(pointer{name: dbName(123456789), index: 1 << 63, term: 7}.encode())
	f.Add([]byte("db-000002 1234 7\ncrc32c=00000000\n"))
	f.Add([]byte("db-000002 01 7\ncrc32c=22c3ba33\n"))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, text []byte) {
		line, _, _ := strings.Cut(string(text), "\n")
		valid := fmt.Appendf(nil, "%s\ncrc32c=%x\n", line, sum([]byte(line+"\n")))
		if _, err := decodePointer(text); err == nil && !bytes.Equal(text, valid) {
			t.Errorf("%q was accepted with a wrong checksum", text)
		}
		p, err := decodePointer(valid)
		if err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%q: %v", text, err)
			}
			return
		}
		if n, err := dbNumber(p.name); err != nil || n < 1 {
			t.Errorf("%q names %q", text, p.name)
		}
		if again, err := decodePointer(p.encode()); err != nil || again != p {
			t.Errorf("%q round-tripped to %+v, %v", text, again, err)
		}
	})
}
