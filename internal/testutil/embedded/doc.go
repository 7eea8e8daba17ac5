// Package embedded has the tests of the embedding package, github.com/kvorum/kvorum. They use its
// public API. They are not among the system tests, because a test in that module compiles the whole
// server a second time.
package embedded
