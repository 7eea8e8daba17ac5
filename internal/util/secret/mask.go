package secret

import (
	"os"
	"slices"
	"strings"
	"unsafe"
)

// arguments are the original strings of os.Args, whose elements HideArguments replaces.
var arguments = slices.Clone(os.Args)

// OriginalArguments returns the process's command line without the changes of HideArguments.
func OriginalArguments() []string { return slices.Clone(arguments) }

// MaskArgument overwrites a flag value in the command line that ps and /proc show, and
// returns a copy for the caller to use instead. Other users can still see the value
// between the start of the process and this call.
//
// On Unix, the strings of os.Args point into the memory that the kernel reports as the
// command line. A value that is not a substring of that memory is left unchanged.
func MaskArgument(value string) string {
	clone := strings.Clone(value)
	for _, arg := range arguments {
		if value == "" || !strings.HasSuffix(arg, value) {
			continue
		}
		//nolint:gosec // see above: the memory is writable, and the caller drops value
		if data := unsafe.StringData(value); data == unsafe.StringData(arg[len(arg)-len(value):]) {
			copy(unsafe.Slice(data, len(value)), strings.Repeat("x", len(value)))
			break
		}
	}
	return clone
}
