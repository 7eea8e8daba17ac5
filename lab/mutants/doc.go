// Package sourcepatch builds a test binary with deliberate bugs in the product's source, so that a
// search can show that it finds them. All bugs share one build, and an environment variable selects
// one of them. The product needs no hook for that.
package sourcepatch
