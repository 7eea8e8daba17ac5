package secret

import (
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// FromText returns the secret in a file or in a line of input, without the byte order mark and the
// line ending that editors and shells add.
func FromText(text []byte) string {
	return strings.TrimRight(string(textutil.DecodeBOM(text)), "\r\n")
}
