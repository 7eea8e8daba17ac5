//go:build linux && cgo

package daemon

/*
#include <malloc.h>

static void fix_mmap_threshold(void) {
#ifdef __GLIBC__
	mallopt(M_MMAP_THRESHOLD, 128 << 10);
#endif
}
*/
import "C"

// returnLargeBlocks makes malloc return large blocks to the operating system when they are freed.
// By default, glibc stops doing so after the first one, and keeps Pebble's freed memtables and
// blocks in an arena per thread. That memory would count as used, and cause writes to be rejected.
func returnLargeBlocks() { C.fix_mmap_threshold() }
