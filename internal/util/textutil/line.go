package textutil

import "strings"

// OneLine joins the lines of text with semicolons.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text,
		func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}
