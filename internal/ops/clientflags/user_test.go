package clientflags

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestPasswordFromStandardInput(t *testing.T) {
	for input, want := range map[string]string{
		"pw\nnext\n":                       "pw",
		"p":                                "p",
		"\ufeffpw\r\n":                     "pw",
		"\xff\xfep\x00w\x00\r\x00\n\x00":   "pw", // as Windows PowerShell's > saves it
		"\xfe\xff\x00p\x00w\x00\r\x00\n":   "pw",
		"\xff\xfe\x0a\x4ew\x00\n\x00x\x00": "\u4e0aw", // the first character has the byte of \n
		"\xe4w\n":                          "\xe4w",
		"\ufeff":                           "",
		"":                                 "",
	} {
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		cmd.SetIn(strings.NewReader(input))
		cmd.SetErr(io.Discard)
		got, err := AskPassword(cmd, "", "password")
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
		}
	}
}
