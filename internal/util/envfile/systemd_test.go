package envfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// systemdCases have the variables that systemd sets. message is a part of the notes or the error.
var systemdCases = []struct {
	text    string
	want    []string
	message string
}{
	{"# A=1\n ; B=2\n\n[member]\nno assignment\\\nC=3", []string{"C=3"}, ""},
	{"A=1\nB=\nA=2", []string{"B=", "A=2"}, ""},
	{" A \t= x  y \t\nB=5 # c\nC=$A", []string{"A=x  y", "B=5 # c", "C=$A"}, ""},
	{"A=1\r\nB=\"2\"\r\n# c\rC=3\r", []string{"A=1", "B=2", "C=3"}, ""},

	{`A='it''s' "x y"`, []string{"A=itsx y"}, ""},
	{`A="x" # c`, []string{"A=x# c"}, ""},
	{`A=x"y z"`, []string{`A=x"y z"`}, ""},
	{"A='a\\\n\\'\nB=\"a\r\nb\"", []string{"A=a\\\n\\", "B=a\r\nb"}, ""},
	{`A="C:\new\$\\\"\101"`, []string{`A=C:\new$\"\101`}, ""},
	{"A=1\nB=\"x\n", []string{"A=1", "B=x\n"}, "line 2: the quote is not closed"},
	{"A=1\nB=\"x\nPASSWORD=secret", nil, "line 2: the closing quote is missing"},
	{"A='x\nexport B=secret\nC=''", nil, "line 1: the closing quote is missing"},
	{"A=\"x\nETCD_B=1\" \nC=3", []string{"A=x\nETCD_B=1", "C=3"}, ""},
	{"A=\"x\r\nETCD_B=\"y\"", nil, "line 1: the closing quote is missing"},
	{"A=\"a=1,\\\nNODE_2=2\"", []string{"A=a=1,NODE_2=2"}, ""},

	{`A=a\ b\\c\ `, []string{`A=a b\c `}, ""},
	{"A=a,\\\n  b\nB=\"a\\\nb\"\nC=c \\", []string{"A=a,  b", "B=ab", "C=c "}, ""},
	{"A=a\\\r\nB=b", []string{"A=a", "B=b"}, ""},
	{"# c \\\nA=1", []string{"A=1"}, "line 1: systemd before 254"},

	{"A=1\nexport A=2", []string{"A=1"}, `line 2: systemd ignores this line, because it starts`},
	{"export A='\nB=2'", nil, `"export"`},
	{"1A=1\nA.B=1\nA-B=1\n=A=1\n_=1", []string{"_=1"}, "line 4: systemd ignores"},
	{"\ufeffA=1\nB=2", []string{"B=2"}, "byte order mark"},
	{"\ufeff# c\nB=2", []string{"B=2"}, ""},

	{"# \xe9\nA=é", []string{"A=é"}, ""},
	{"A=1\nB=\xe9", nil, "line 2: systemd rejects"},
	{"\xff\xfeA\x00=\x001\x00", nil, "UTF-16"},
}

func TestParseSystemd(t *testing.T) {
	for _, c := range systemdCases {
		got, err := ParseSystemd(c.text)
		message := strings.Join(got.Notes, "; ")
		if err != nil {
			message = fmt.Sprint(err)
		}
		isExpected := strings.Contains(message, c.message) && (message == "") == (c.message == "")
		if !slices.Equal(got.Pairs, c.want) || !isExpected {
			t.Errorf("%q: got %q, %q; want %q, %q", c.text, got.Pairs, message, c.want, c.message)
		}
	}
}

// FuzzParseSystemd checks that any input is handled, and that only valid names result.
func FuzzParseSystemd(f *testing.F) {
	for _, c := range systemdCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, _ := ParseSystemd(text)
		for _, pair := range got.Pairs {
			if name, _, _ := strings.Cut(pair, "="); !systemdName().MatchString(name) {
				t.Fatalf("%q: got %q", text, pair)
			}
		}
	})
}
