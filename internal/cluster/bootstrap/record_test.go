package bootstrap

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

var goldenRecord = record{
	Format: 1, Token: "t", Members: Members{"b": {"http://b:1", "http://b:2"}, "a": {"http://a:1"}},
}

const goldenBytes = `{"format":1,"token":"t","members":{"a":["http://a:1"],"b":["http://b:1","http://b:2"]}}
crc32c=
`

func TestRecordBytes(t *testing.T) {
	b := goldenRecord.encode()
	if string(b[:len(b)-9])+"\n" != goldenBytes {
		t.Errorf("%s", b)
	}
	for i := range b {
		if _, err := decodeRecord(b[:i]); err == nil {
			t.Errorf("a record truncated to %d of %d bytes was accepted", i, len(b))
		}
		flipped := bytes.Clone(b)
		flipped[i] ^= 4
		if _, err := decodeRecord(flipped); err == nil {
			t.Errorf("corruption at byte %d was not detected", i)
		}
	}
	for _, r := range []record{{Format: 2, Members: Members{"a": nil}}, {Format: 1}} {
		if _, err := decodeRecord(r.encode()); !errors.Is(err, ErrRecord) {
			t.Errorf("%+v: %v", r, err)
		}
	}
}

func TestRecordOnDisk(t *testing.T) {
	fs := vfs.NewCrashableMem()
	if r, err := readRecord(fs, "data"); r != nil || err != nil {
		t.Fatalf("%v, %v", r, err)
	}
	if err := writeRecord(fs, "data", goldenRecord); err != nil {
		t.Fatal(err)
	}
	after := fs.CrashClone(vfs.CrashCloneCfg{})
	if r, err := readRecord(after, "data"); err != nil || !reflect.DeepEqual(*r, goldenRecord) {
		t.Fatalf("after a crash: %v, %v", r, err)
	}
	f, err := fs.Create("data/BOOTSTRAP", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	if _, err := readRecord(fs, "data"); !errors.Is(err, ErrRecord) ||
		!strings.Contains(err.Error(), "remove the file") {
		t.Fatalf("%v", err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(goldenRecord.encode())
	f.Add([]byte("{}\ncrc32c=00000000\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeRecord(b)
		line, _, _ := strings.Cut(string(b), "\n")
		r, err := decodeRecord(fmt.Appendf(nil, "%s\ncrc32c=%08x\n", line,
			crc32.Checksum([]byte(line+"\n"), crc32.MakeTable(crc32.Castagnoli))))
		if err != nil {
			return
		}
		again, err := decodeRecord(r.encode())
		if err != nil || !bytes.Equal(r.encode(), again.encode()) {
			t.Fatalf("%+v becomes %+v, %v", r, again, err)
		}
	})
}
