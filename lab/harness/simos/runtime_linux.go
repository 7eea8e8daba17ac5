//go:build simos

package simos

import "unsafe"

// Available reports whether this binary was built with the overlay.
const Available = true

// These functions are defined in overlay/runtime.txt.

//go:linkname setSeed runtime.simSeed
func setSeed(seed uint64) (previous uint64)

//go:linkname newGroup runtime.simNew
func newGroup(process any) unsafe.Pointer

//go:linkname enterGroup runtime.simEnter
func enterGroup(group unsafe.Pointer) (previous unsafe.Pointer)

//go:linkname stopGroup runtime.simStop
func stopGroup(group unsafe.Pointer, stopped, dead bool)
