package terminal

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strconv"
	"sync"
	"unicode/utf8"
)

// Quote returns b unchanged if it is nonempty printable text that needs no escaping, and otherwise
// as a Go string literal. The result stays within its field of a line, and the two forms are
// distinguishable.
func Quote(b []byte) string { return string(AppendQuote(nil, b)) }

// AppendQuote appends the result of Quote to dst.
func AppendQuote(dst, b []byte) []byte {
	start := len(dst)
	dst = appendEscaped(append(dst, '"'), b)
	// Every escape sequence is longer than the bytes that it replaces.
	if len(b) > 0 && len(dst) == start+1+len(b) {
		return append(dst[:start], b...)
	}
	return append(dst, '"')
}

// maxEscapeBytes is the most that one byte can grow to, as in \xff.
const maxEscapeBytes = 4

// byteEscape is a byte as it appears in a Go string literal, unless it is part of a longer
// character.
type byteEscape struct {
	text   [maxEscapeBytes]byte
	length uint8
}

var byteEscapes = sync.OnceValue(func() *[256]byteEscape {
	var all [256]byteEscape
	for b := range all {
		quoted := strconv.Quote(string([]byte{byte(b)}))
		all[b].length = uint8(copy(all[b].text[:], quoted[1:len(quoted)-1]))
	}
	return &all
})

// appendEscaped is strconv.AppendQuote without the quotes. That function examines each character,
// which would take most of the time of a list. Here, single bytes come from a table of its results.
func appendEscaped(dst, b []byte) []byte {
	escapes := byteEscapes()
	n := len(dst)
	dst = slices.Grow(dst, maxEscapeBytes*len(b))
	dst = dst[:cap(dst)]
	for i := 0; i < len(b); {
		// Binary data has too few plain bytes in a row to gain from this.
		if word := wordAt(b, i); word&highBits == 0 {
			// dst has room for the whole word. Later bytes overwrite what follows its plain start.
			binary.LittleEndian.PutUint64(dst[n:], word)
			plain := plainBytes(word)
			i += plain
			n += plain
			if plain == wordBytes {
				continue
			}
		}
		// Only 11xxxxxx 10xxxxxx can start a longer character. One condition covers both bytes,
		// because the processor would mispredict two of them in binary data.
		mayBeLonger := i+1 < len(b) && (b[i]^0xc0)|(b[i+1]^0x80) < 0x40
		if mayBeLonger {
			r, size := utf8.DecodeRune(b[i:])
			if size > 1 {
				n = len(appendEscapedRune(dst[:n], r))
				i += size
				continue
			}
		}
		escape := &escapes[b[i]]
		*(*[maxEscapeBytes]byte)(dst[n:]) = escape.text
		n += int(escape.length)
		i++
	}
	return dst[:n]
}

// A word is several bytes, with the first in its lowest bits.
const (
	wordBytes = 8
	lowBits   = 0x0101010101010101
	highBits  = 0x80 * lowBits
)

// wordAt returns the word at an offset, or one that is not ASCII if b ends before its last byte.
func wordAt(b []byte, i int) uint64 {
	if len(b)-i < wordBytes {
		return highBits
	}
	return binary.LittleEndian.Uint64(b[i:])
}

// plainBytes returns the number of bytes that need no escape at the start of a word of ASCII. Each
// term sets the high bit of a byte that needs one. Its borrow affects only later bytes.
func plainBytes(word uint64) int {
	control := word - ' '*lowBits
	del := word + lowBits
	quote := (word ^ '"'*lowBits) - lowBits
	backslash := (word ^ '\\'*lowBits) - lowBits
	return bits.TrailingZeros64((control|del|quote|backslash)&highBits) / 8
}

// appendEscapedRune appends a character outside of ASCII.
func appendEscapedRune(dst []byte, r rune) []byte {
	if strconv.IsPrint(r) {
		return utf8.AppendRune(dst, r)
	}
	quoted := strconv.QuoteRune(r)
	return append(dst, quoted[1:len(quoted)-1]...)
}
