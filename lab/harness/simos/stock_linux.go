//go:build !simos

package simos

import "unsafe"

// Available reports whether this binary was built with the overlay.
const Available = false

// Without the overlay, Run fails before it calls any of these.
var (
	setSeed    func(seed uint64) (previous uint64)
	newGroup   func(process any) unsafe.Pointer
	enterGroup func(group unsafe.Pointer) (previous unsafe.Pointer)
	stopGroup  func(group unsafe.Pointer, stopped, dead bool)
)
