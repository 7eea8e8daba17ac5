// Command kvorum is a minimal replicated counter on package host. It exists to compare its size
// with the same program on other libraries, in the neighboring directories.
package main
