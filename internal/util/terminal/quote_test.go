package terminal

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

// FuzzAppendQuote compares AppendQuote with package strconv.
func FuzzAppendQuote(f *testing.F) {
	for _, seed := range []string{
		"", "plain", `a"b\`, "it's", "caf\u00e9 \U0001f600", "\u00ad\u2028\U000e0001", "\ufffd",
		"\xc3", "\xe2\x82", "\xed\xa0\x80", "\xc0\x80", "\x7f\x00\t\n",
	} {
		f.Add([]byte(seed))
	}
	for b := range 256 { // each byte within a word of plain text
		f.Add(append([]byte("some text"[:b%9]), byte(b), 'a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'))
	}
	binary := make([]byte, 1<<16)
	_, _ = rand.NewChaCha8([32]byte{}).Read(binary)
	f.Add(binary)
	f.Fuzz(func(t *testing.T, b []byte) {
		want := strconv.Quote(string(b))
		if len(b) > 0 && want == `"`+string(b)+`"` {
			want = string(b)
		}
		if got := string(AppendQuote([]byte("> "), b)); got != "> "+want {
			t.Errorf("got %.200s, want %.200s", got, want)
		}
	})
}
