package subtree

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf16"
)

func describe(f File) string {
	text := fmt.Sprintf("%q", f.Prefix)
	for _, e := range f.Entries {
		text += fmt.Sprintf(" %q=%q", e.Key, e.Value)
	}
	return text
}

func encodeUTF16(text string, bigEndian bool) string {
	var out []byte
	for _, u := range utf16.Encode([]rune(text)) {
		if bigEndian {
			u = u<<8 | u>>8
		}
		out = append(out, byte(u), byte(u>>8))
	}
	return string(out)
}

var sample = File{Prefix: "/app/", Entries: []Entry{
	{"db/host", []byte("db.example.com")}, {"flag", []byte("no")}, {"logo", []byte{0xff, 0}},
	{"motd", []byte("Grüße 👍\n\n<b>\n")}, {"\x01", []byte("a\r\nb")},
}}

func TestFileFormats(t *testing.T) {
	for want, write := range map[string]func(io.Writer) error{`{
  "prefix": "/app/",
  "keys": [
    {"key": "db/host", "value": "db.example.com"},
    {"key": "flag", "value": "no"},
    {"key": "logo", "value_base64": "/wA="},
    {"key": "motd", "value": "Grüße 👍\n\n<b>\n"},
    {"key_base64": "AQ==", "value": "a\r\nb"}
  ]
}
`: sample.WriteJSON, `prefix: /app/
keys:
  - key: db/host
    value: db.example.com
  - key: flag
    value: "no"
  - key: logo
    value_base64: "/wA="
  - key: motd
    value: |
      Grüße 👍

      <b>
  - key_base64: "AQ=="
    value: "a\r\nb"
`: sample.WriteYAML} {
		var got strings.Builder
		if err := write(&got); err != nil || got.String() != want {
			t.Errorf("got %v:\n%s\nwant:\n%s", err, &got, want)
		}
		crlf := strings.ReplaceAll(want, "\n", "\r\n")
		for name, saved := range map[string]string{
			"as written": want, "CRLF": crlf, "UTF-8 with BOM": "\ufeff" + crlf,
			"no final newline":  strings.TrimSpace(want),
			"UTF-16LE with BOM": encodeUTF16("\ufeff"+crlf, false),
			"UTF-16BE with BOM": encodeUTF16("\ufeff"+want, true),
			"UTF-16LE":          encodeUTF16(crlf, false), "UTF-16BE": encodeUTF16(want, true),
		} {
			if f, err := Parse([]byte(saved)); err != nil || describe(f) != describe(sample) {
				t.Errorf("%s: %s, %v", name, describe(f), err)
			}
		}
	}
}

var parseCases = map[string]string{
	"a: 007\nb: 1.10\nc: Yes\nd: 2026-01-02\n": `"" "a"="007" "b"="1.10" "c"="Yes" "d"="2026-01-02"`,
	`{"a": 1e3, "b": "\ud83d\udc4d\/"}`:        `"" "a"="1e3" "b"="👍/"`,
	"---\nkeys: x\nb: !!binary /w==\n---\n":    `"" "keys"="x" "b"="\xff"`,
	"prefix: /a/\nkeys: []\n":                  `"/a/"`,

	"# nothing\n":                        "the file is empty",
	"a: 1\nb: Gr\xfc\xdfe\n":             "line 2: not UTF-8",
	"a: 1\nb: 2\na: 3\n":                 `line 3: key "a" is already set on line 1`,
	"{\n\"a\": 1,\n\"a\": 2}":            `line 3: key "a" is already set on line 2`,
	"a:\n":                               "line 1: the value is missing",
	"a:\n  b: 1\n":                       "line 2: nested data",
	"a: &x 1\nb: *x\n":                   "line 2: YAML aliases",
	"a: !secret x\n":                     "line 1: unknown YAML tag",
	"a: 1\n---\nb: 2\n":                  "line 2: a second YAML document",
	"prefix: /a/\nkeys:\n":               `line 2: "keys" has no entries`,
	"keys:\n- key: a\n":                  "line 2: an entry requires both",
	"keys:\n- {key: a, valeu: b}\n":      `line 2: unknown field "valeu"`,
	"keys:\n- {key: a, value_base64: ?}": "invalid YAML",
	"keys:\n- key_base64: a\n  value: b": "line 2: illegal base64",
	`[{"key": "a", "value": "YQ=="}]`:    "line 1: expected an export",
	"{\n\"keys\": [\n":                   "line 2: invalid JSON: the file is truncated",
	"{\"a\": 1, // x\n\"b\": 2}":         "line 1: invalid JSON",
	`{"a": 1} {"b": 2}`:                  "line 1: invalid JSON: text follows",
	strings.Repeat("[", 100):             "line 1: invalid JSON: nested too deeply",
}

func TestParse(t *testing.T) {
	for text, want := range parseCases {
		f, err := Parse([]byte(text))
		if err == nil && describe(f) != want ||
			err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %s, %v; want %s", text, describe(f), err, want)
		}
	}
}

func TestParseNamesLikelyCause(t *testing.T) {
	for text, want := range map[string]string{
		"```yaml\na: 1\n```\n": "code fence", "// x\n{\n\"a\": 1}": "comments",
		"keys:\n\t- key: a\n": "tabs", "a:\u00a01\nb: 2\n": "non-breaking",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// FuzzParse checks that any input is handled, and that any bytes survive an export and an import
// as a prefix, a key and a value.
func FuzzParse(f *testing.F) {
	for text := range parseCases {
		f.Add([]byte(text))
	}
	for _, text := range []string{"", "~", " a\nb", "\na\nb", "a\nb\n\n", "a \nb", "a\n\tb",
		"a\u2028b\nc", "\ufeffa", "a\u0085b", "a\n---\n...\n# b", "\ufffd", "\uffff"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = Parse(data)
		want := File{string(data), []Entry{{string(data), data}}}
		for _, write := range []func(io.Writer) error{want.WriteJSON, want.WriteYAML} {
			var text bytes.Buffer
			if err := write(&text); err != nil {
				t.Fatal(err)
			}
			if got, err := Parse(text.Bytes()); err != nil || describe(got) != describe(want) {
				t.Fatalf("%s\ngot %s, %v", &text, describe(got), err)
			}
		}
	})
}
