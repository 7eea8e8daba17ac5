// Package paralleltest overlaps tests that mostly wait for timeouts. The go command runs only one
// package per core, so such tests would otherwise leave the machine idle.
package paralleltest
