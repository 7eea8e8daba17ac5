//go:build !linux

package runner

// CPUModel returns "", because the model is known only on Linux.
func CPUModel() string { return "" }
