// Command overlay writes the changes to Go's standard library that package simos requires, and
// prints the value for "go test -overlay". It derives them from the installed Go, and fails on a
// version that it does not know. The overlay also lowers two of Kvorum's thresholds.
package main
