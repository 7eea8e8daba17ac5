package textutil

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeBOM converts UTF-8 or UTF-16 text that starts with a byte order mark to UTF-8 without the
// mark. Data without a mark is returned unchanged, so binary data is safe.
func DecodeBOM(data []byte) []byte {
	// The transformer cannot fail: it replaces invalid UTF-16 with U+FFFD.
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text
}
