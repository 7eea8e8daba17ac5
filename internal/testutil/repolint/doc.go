// Package repolint enforces the repository's conventions with Go tests: the order of the layers, a
// doc.go in every package, a comment on every export, a deterministic core, no sleeps in tests,
// working links, and a documented reason for every dependency. A violation fails "go test ./..."
// with the file, the line and a remedy.
//
// Every exception needs a reason, and an unused exception fails the test too. The only importable
// code reads the changelog, for the tests that require an upgrade step for each break.
package repolint
