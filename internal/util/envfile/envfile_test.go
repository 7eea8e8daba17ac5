package envfile

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

var parseCases = []struct {
	text string
	want string
}{
	{"# c\n\nA=Re: x\r\n export B = 1.10 # c\nA=", `3:A="Re: x" 4:B="1.10" 5:A=""`},
	{"A=#fff\nB=a#b\nC= # c\nD={\"a\":'b'}",
		`1:A="#fff" 2:B="a#b" 3:C="" 4:D="{\"a\":'b'}"`},
	{"A=$HOME$$\nB=\"${A}\\$C\\\\$D\"\nC='$A'", `1:A="$HOME$$" 2:B="${A}$C\\$D" 3:C="$A"`},
	{"A=\"a\\n\\\"b\\\"\" # c\nB='x \nC=y'\nD=1", `1:A="a\n\"b\"" 2:B="x \nC=y" 4:D="1"`},

	{"A=1\nB\n", "line 2: expected NAME=value"},
	{"A: 1\n", "line 1: expected NAME=value"},
	{"# c\rA=1\r", "line 1: a carriage return"},
	{"A=\"secret\nB=1", "line 1: the value of A has no closing quote"},
	{"A='it''s'", "line 1: the value of A continues after"},
}

func TestParse(t *testing.T) {
	for _, c := range parseCases {
		variables, err := Parse(c.text)
		var got []string
		for _, v := range variables {
			got = append(got, fmt.Sprintf("%d:%s=%q", v.Line, v.Name, v.Value))
		}
		if (err == nil && strings.Join(got, " ") != c.want) ||
			(err != nil && !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%q: got %s, %v; want %s", c.text, got, err, c.want)
		}
	}
}

// FuzzParse checks that any input is handled, and that any text survives as a value.
func FuzzParse(f *testing.F) {
	for _, c := range parseCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Parse(text)
		line, err := Format("A", text)
		if !utf8.ValidString(text) || (err != nil && strings.Contains(text, "`")) {
			return
		}
		got, err := Parse(line)
		if err != nil || len(got) != 1 || got[0].Value != text {
			t.Fatalf("%q: got %+v, %v", line, got, err)
		}
	})
}
