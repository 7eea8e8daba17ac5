package record

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"
)

var sampleRecords = []struct {
	name string
	main int64
	Record
	want string
}{
	{
		"first", 2, Record{Key: []byte("a"), Value: []byte("1"), Create: 2, Version: 1},
		"00" + "0161" + "00" + "01" + "31",
	},
	{
		"bytes", 300,
		Record{Key: []byte("\x00\xff"), Value: []byte("\n\x00"), Create: 100, Version: 130},
		"00" + "0200ff" + "c801" + "8201" + "0a00",
	},
	{
		"no value", 7, Record{Key: []byte("k"), Value: []byte{}, Create: 5, Version: 3},
		"00" + "016b" + "02" + "03",
	},
	{
		"lease", 7,
		Record{Key: []byte("k"), Value: []byte("v"), Create: 7, Version: 1, Lease: 1 << 40},
		"02" + "016b" + "00" + "01" + "808080808020" + "76",
	},
	{
		"compressed", 7,
		Record{
			Key: []byte("k"), Compressed: []byte("\x0c\x00v\x2a\x01\x00"), OmittedBytes: 12,
			Create: 7, Version: 1,
		},
		"08" + "016b" + "00" + "01" + "0c00762a0100",
	},
	{"tombstone", 9, Record{Key: []byte("k"), Tombstone: true}, "01" + "016b"},
}

// TestRecordBytes pins the on-disk encoding. It may change only together with the store's format
// version.
func TestRecordBytes(t *testing.T) {
	for _, c := range sampleRecords {
		b := Append(nil, c.main, c.Record)
		if got := hex.EncodeToString(b); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		got, err := Decode(b, c.main)
		if err != nil || !reflect.DeepEqual(got, c.Record) {
			t.Errorf("%s came back as %+v, %v", c.name, got, err)
		}
	}
	key := AppendKey(nil, Revision{Main: 258, Sub: 7})
	if got := hex.EncodeToString(key); got != "72"+"0000000000000102"+"00000007" {
		t.Errorf("key is %s", got)
	}
	if rev, err := DecodeKey(key); err != nil || rev != (Revision{258, 7}) {
		t.Errorf("key came back as %+v, %v", rev, err)
	}
}

func TestMalformedRecords(t *testing.T) {
	for name, c := range map[string]struct {
		main int64
		hex  string
	}{
		"nothing":                    {5, ""},
		"a flag of a later version":  {5, "10" + "016b" + "00" + "01"},
		"a compressed tombstone":     {5, "09" + "016b"},
		"no block":                   {5, "08" + "016b" + "00" + "01"},
		"a block that is too large":  {5, "08" + "016b" + "00" + "01" + "818008"},
		"a block that is cut off":    {5, "08" + "016b" + "00" + "01" + "0c0076"},
		"no key":                     {5, "00"},
		"a key that is cut off":      {5, "00" + "026b"},
		"no version":                 {5, "00" + "016b" + "00"},
		"version 0":                  {5, "00" + "016b" + "00" + "00"},
		"created before the first":   {5, "00" + "016b" + "06" + "01"},
		"created later":              {5, "00" + "016b" + "ffffffffffffffffff01" + "01"},
		"a number without an end":    {5, "00" + "016b" + "ffffffffffffffffffffff"},
		"no lease":                   {5, "02" + "016b" + "00" + "01"},
		"a tombstone with a value":   {5, "01" + "016b" + "00"},
		"a key longer than anything": {5, "00" + "ffffffffffffffffff01" + "6b"},
	} {
		b, err := hex.DecodeString(c.hex)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := DecodeCopy(b, c.main, nil); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
	whole := AppendKey(nil, Revision{1, 2})
	for _, key := range [][]byte{
		nil, whole[:12], append(bytes.Clone(whole), 0), append([]byte{'z'}, whole[1:]...),
	} {
		if rev, err := DecodeKey(key); !errors.Is(err, ErrMalformed) {
			t.Errorf("key %x: %+v, %v", key, rev, err)
		}
	}
}

func FuzzDecodeRecord(f *testing.F) {
	for _, c := range sampleRecords {
		f.Add(Append(nil, c.main, c.Record), c.main)
	}
	f.Fuzz(func(t *testing.T, b []byte, main int64) {
		r, err := Decode(b, main)
		if err != nil {
			return
		}
		if full, err := DecodeCopy(b, main, nil); err == nil && len(full.Value) != r.ValueBytes() {
			t.Errorf("%x: a value of %d bytes expands to %d", b, r.ValueBytes(), len(full.Value))
		}
		again, err := Decode(Append(nil, main, r), main)
		if err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%x at %d: %+v came back as %+v, %v", b, main, r, again, err)
		}
	})
}

// TestTableEnd checks that SSTables separate the metadata from the revisions, and split the
// revisions into fixed ranges.
func TestTableEnd(t *testing.T) {
	key := func(main int64, sub uint32) string {
		return string(AppendKey(nil, Revision{main, sub}))
	}
	for _, c := range []struct{ from, want string }{
		{"", "r"}, {"k1", "l"}, {"mhash", "r"},
		{key(2, 0), key(tableRevisions, 0)},
		{key(tableRevisions-1, 7), key(tableRevisions, 0)},
		{key(tableRevisions, 0), key(2*tableRevisions, 0)},
		{"rx", ""}, {"s", ""},
		{"j", "jq"}, {"jh", "jq"}, {"jq1", "j\xc0"}, {"j\xc01", "j\xc1"}, {"j\xff1", "k"},
	} {
		if got := TableEnd([]byte(c.from)); string(got) != c.want {
			t.Errorf("from %q: %q, want %q", c.from, got, c.want)
		}
	}
}
