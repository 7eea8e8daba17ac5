package mvcc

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
	record
	want string
}{
	{
		"first", 2, record{key: []byte("a"), value: []byte("1"), create: 2, version: 1},
		"00" + "0161" + "00" + "01" + "31",
	},
	{
		"bytes", 300,
		record{key: []byte("\x00\xff"), value: []byte("\n\x00"), create: 100, version: 130},
		"00" + "0200ff" + "c801" + "8201" + "0a00",
	},
	{
		"no value", 7, record{key: []byte("k"), value: []byte{}, create: 5, version: 3},
		"00" + "016b" + "02" + "03",
	},
	{
		"lease", 7,
		record{key: []byte("k"), value: []byte("v"), create: 7, version: 1, lease: 1 << 40},
		"02" + "016b" + "00" + "01" + "808080808020" + "76",
	},
	{
		"compressed", 7,
		record{
			key: []byte("k"), compressed: []byte("\x0c\x00v\x2a\x01\x00"), omittedBytes: 12,
			create: 7, version: 1,
		},
		"08" + "016b" + "00" + "01" + "0c00762a0100",
	},
	{"tombstone", 9, record{key: []byte("k"), tombstone: true}, "01" + "016b"},
}

// TestRecordBytes pins the on-disk encoding. It may change only together with the store's format
// version.
func TestRecordBytes(t *testing.T) {
	for _, c := range sampleRecords {
		b := appendRecord(nil, c.main, c.record)
		if got := hex.EncodeToString(b); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		got, err := decodeRecord(b, c.main)
		if err != nil || !reflect.DeepEqual(got, c.record) {
			t.Errorf("%s came back as %+v, %v", c.name, got, err)
		}
	}
	key := appendRecordKey(nil, Revision{Main: 258, Sub: 7})
	if got := hex.EncodeToString(key); got != "72"+"0000000000000102"+"00000007" {
		t.Errorf("key is %s", got)
	}
	if rev, err := decodeRecordKey(key); err != nil || rev != (Revision{258, 7}) {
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
		if r, err := copyRecord(b, c.main); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
	whole := appendRecordKey(nil, Revision{1, 2})
	for _, key := range [][]byte{
		nil, whole[:12], append(bytes.Clone(whole), 0), append([]byte{'z'}, whole[1:]...),
	} {
		if rev, err := decodeRecordKey(key); !errors.Is(err, ErrMalformed) {
			t.Errorf("key %x: %+v, %v", key, rev, err)
		}
	}
}

func TestCollectorRejectsMalformedRecords(t *testing.T) {
	key := appendRecordKey(nil, Revision{2, 0})
	good := appendRecord(nil, 2, sampleRecords[0].record)
	for _, c := range []struct {
		key, value []byte
		ok         bool
	}{
		{key, good, true}, {key, nil, false}, {key[:5], good, false},
		{[]byte("manything"), nil, true}, {nil, nil, false},
	} {
		if err := new(Collector).Add(c.key, c.value); (err == nil) != c.ok {
			t.Errorf("%x = %x: %v", c.key, c.value, err)
		}
	}
}

func FuzzDecodeRecord(f *testing.F) {
	for _, c := range sampleRecords {
		f.Add(appendRecord(nil, c.main, c.record), c.main)
	}
	f.Fuzz(func(t *testing.T, b []byte, main int64) {
		r, err := decodeRecord(b, main)
		if err != nil {
			return
		}
		if full, err := copyRecord(b, main); err == nil && len(full.value) != r.valueBytes() {
			t.Errorf("%x: a value of %d bytes expands to %d", b, r.valueBytes(), len(full.value))
		}
		again, err := decodeRecord(appendRecord(nil, main, r), main)
		if err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%x at %d: %+v came back as %+v, %v", b, main, r, again, err)
		}
	})
}

// TestTableEnd checks that SSTables separate the metadata from the revisions, and split the
// revisions into fixed ranges.
func TestTableEnd(t *testing.T) {
	key := func(main int64, sub uint32) string {
		return string(appendRecordKey(nil, Revision{main, sub}))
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
