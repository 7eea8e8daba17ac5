package wire

import "slices"

// maxPlainGrowBytes is what slices.Grow clears in about a tenth of a millisecond.
const maxPlainGrowBytes = 1 << 20

// Grow is slices.Grow for a buffer that can hold a whole response.
//
// slices.Grow clears the new memory in one step that cannot be preempted. For 100 MB, a garbage
// collection then waits for a tenth of a second or more, and either spins on another core or has
// stopped all other requests. make clears in steps, and only memory that was used before.
func Grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) || len(b)+n <= maxPlainGrowBytes {
		return slices.Grow(b, n)
	}
	// Like append, add at least a quarter, so that repeated calls take linear time.
	return append(make([]byte, 0, len(b)+max(n, len(b)/4)), b...)
}
