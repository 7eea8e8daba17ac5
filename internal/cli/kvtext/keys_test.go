package kvtext

import (
	"bytes"
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{
		"a": "b", "ab": "ac", "a\xff": "b", "a\xfe": "a\xff", "\xff\xff": "\x00", "a\x00": "a\x01",
	} {
		if got := PrefixEnd([]byte(prefix)); !bytes.Equal(got, []byte(want)) {
			t.Errorf("the first key after those with prefix %q: got %q, want %q", prefix, got, want)
		}
	}
}

// TestRead checks that keys are accepted in the quoted form in which they are printed.
func TestRead(t *testing.T) {
	for word, want := range map[string]string{
		`plain`: "plain", `"a\x00b"`: "a\x00b", `"a \"b\""`: `a "b"`, `a"b`: `a"b`, ``: "",
		terminal.Quote([]byte{'"', 0xff}): "\"\xff",
	} {
		keys := Range{Quoted: true, End: word}
		if key, err := keys.Read(word); err != nil || key != want || keys.End != want {
			t.Errorf("%s: got %q to %q, %v; want %q", word, key, keys.End, err, want)
		}
		if key, err := new(Range).Read(word); err != nil || key != word {
			t.Errorf("%s, not quoted: got %q, %v", word, key, err)
		}
	}
	keys := Range{Quoted: true}
	if _, err := keys.Read(`"a`); !errors.As(err, new(*usage.Error)) {
		t.Errorf("unterminated quote: %v", err)
	}
}

// TestParseLease checks that IDs are accepted in hexadecimal and in the decimal form of etcd's
// JSON.
func TestParseLease(t *testing.T) {
	for text, want := range map[string]int64{
		"694d5765fc71500b": 0x694d5765fc71500b, "7587862094606155": 0x7587862094606155,
		"5940622907065120115": 5940622907065120115, "0": 0, "": 0, "x": 0, "12345678901234567": 12345678901234567,
	} {
		if id, err := ParseLease(text); id != want || (err == nil) != (want != 0) {
			t.Errorf("%s: got %x, %v; want %x", text, id, err, want)
		}
	}
}

func TestBounds(t *testing.T) {
	for _, c := range []struct {
		flags      Range
		key        string
		start, end string
	}{
		{Range{}, "k", "k", ""},
		{Range{Prefix: true}, "k", "k", "l"},
		{Range{Prefix: true}, "", "\x00", "\x00"},
		{Range{FromKey: true}, "k", "k", "\x00"},
		{Range{FromKey: true}, "", "\x00", "\x00"},
		{Range{End: "m"}, "k", "k", "m"},
		{Range{End: "\x00"}, "k", "k", "\x00"},
	} {
		start, end, err := c.flags.Bounds(c.key)
		if err != nil || string(start) != c.start || string(end) != c.end {
			t.Errorf("%+v of %q: got %q to %q, %v; want %q to %q", c.flags, c.key, start, end, err,
				c.start, c.end)
		}
	}
	if _, _, err := (&Range{End: "m"}).Bounds(""); err == nil {
		t.Error("an empty key with a range end was accepted")
	}
}
