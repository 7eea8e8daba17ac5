// Package e2etest marks the end-to-end tests of the main module: scenarios that run whole clusters
// or programs over real sockets, and wait for real timeouts. "go test ./..." skips them, and "make
// test-e2e" and every CI run include them.
package e2etest
