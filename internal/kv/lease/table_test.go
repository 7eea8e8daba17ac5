package lease

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func TestTableMovesKeys(t *testing.T) {
	table := NewTable()
	table.Put(Lease{ID: 1, TTL: 10})
	table.Put(Lease{ID: 2, TTL: 10})
	table.Move("b", 0, 1)
	table.Move("a", 0, 1)
	table.Move("c", 0, 3) // lease 3 does not exist
	if got := table.Keys(1); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("keys %q", got)
	}
	if got := table.Attached(1); !slices.Equal(slices.Sorted(slices.Values(got)), table.Keys(1)) {
		t.Errorf("attached keys %q", got)
	}
	table.Move("a", 1, 2)
	table.Put(Lease{ID: 1, TTL: 10, Remaining: 4}) // keeps its keys
	if table.KeyCount(1) != 1 || table.KeyCount(2) != 1 || table.KeyCount(3) != 0 {
		t.Errorf("keys %q and %q", table.Keys(1), table.Keys(2))
	}
	if l, ok := table.Get(1); !ok || l.Left() != 4 {
		t.Errorf("lease 1 is %+v", l)
	}
	table.Move("b", 1, 0)
	table.Delete(1)
	if _, ok := table.Get(1); ok || table.Len() != 1 || table.KeyCount(1) != 0 {
		t.Errorf("lease 1 still exists: %v", table.List())
	}
}

func TestRecordFormat(t *testing.T) {
	l := Lease{ID: 0x0102030405060708, TTL: 300, Remaining: 5}
	if got, want := hex.EncodeToString(RecordKey(l.ID)), "6d6c656173652f"+
		"0102030405060708"; got != want {
		t.Errorf("key %s, want %s", got, want)
	}
	if got, want := hex.EncodeToString(AppendRecord(nil, l)), "ac02"+"05"; got != want {
		t.Errorf("value %s, want %s", got, want)
	}
	l.GrantIndex = 129
	if got, want := hex.EncodeToString(AppendRecord(nil, l)), "ac02"+"05"+"8101"; got != want {
		t.Errorf("value with a grant index %s, want %s", got, want)
	}
	key := RecordKey(l.ID)
	for name, c := range map[string]struct{ key, value []byte }{
		"short key":       {key[:14], []byte{1, 0}},
		"other prefix":    {append([]byte("zleasx/"), key[7:]...), []byte{1, 0}},
		"no id":           {RecordKey(0), []byte{1, 0}},
		"empty":           {key, nil},
		"no TTL":          {key, []byte{0, 0}},
		"no remaining":    {key, []byte{1}},
		"more than TTL":   {key, []byte{1, 2}},
		"longer":          {key, []byte{1, 0, 0}},
		"torn index":      {key, []byte{1, 0, 0x81}},
		"after the index": {key, []byte{1, 0, 1, 1}},
		"a longer varint": {key, []byte{0x81, 0x00, 0}},
		"varint overflow": {key, append([]byte{1}, bytes.Repeat([]byte{0xff}, 11)...)},
		"TTL too large":   {key, AppendRecord(nil, Lease{TTL: MaxTTL + 1})},
	} {
		if l, err := DecodeRecord(c.key, c.value); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: read %+v, %v", name, l, err)
		}
	}
}

func TestLoad(t *testing.T) {
	db, err := pebbledb.Open("", &pebble.Options{FS: vfs.NewMem()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	set := func(id ID, value []byte) {
		if err := db.Set(RecordKey(id), value); err != nil {
			t.Fatal(err)
		}
	}
	want := []Lease{{ID: 1, TTL: 1}, {ID: 2, TTL: MaxTTL, Remaining: MaxTTL, GrantIndex: 129}}
	for _, l := range want {
		set(l.ID, AppendRecord(nil, l))
	}
	if table, err := Load(db.Reader); err != nil || !slices.Equal(table.List(), want) {
		t.Fatalf("loaded %v, %v", table, err)
	}
	set(3, nil)
	if _, err := Load(db.Reader); !errors.Is(err, ErrMalformed) {
		t.Errorf("malformed record: %v", err)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(RecordKey(7), AppendRecord(nil, Lease{TTL: 60}))
	f.Add(RecordKey(-7), AppendRecord(nil, Lease{TTL: 3600, Remaining: 900}))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		l, err := DecodeRecord(key, value)
		if err != nil {
			return
		}
		if !bytes.Equal(RecordKey(l.ID), key) || !bytes.Equal(AppendRecord(nil, l), value) {
			t.Errorf("key %x value %x read as %+v", key, value, l)
		}
	})
}

func TestSpanBoundsTheAttachedKeys(t *testing.T) {
	table := NewTable()
	table.rows[1] = &row{}
	for _, key := range []string{"m", "x", "c"} {
		table.Move(key, 0, 1)
	}
	if first, last := table.Span(1); first != "c" || last != "x" {
		t.Errorf("the span is [%s, %s]", first, last)
	}
	for _, key := range table.Keys(1) {
		table.Move(key, 1, 0)
	}
	table.Move("z", 0, 1)
	if first, last := table.Span(1); first != "z" || last != "z" {
		t.Errorf("after the lease was empty, the span is [%s, %s]", first, last)
	}
}
