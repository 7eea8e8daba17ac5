//go:build !linux || !cgo

package daemon

// returnLargeBlocks does nothing, because no memory of malloc counts toward the budget.
func returnLargeBlocks() {}
