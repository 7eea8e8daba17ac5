// Command hashicorp is a minimal replicated counter on hashicorp/raft with its bolt store. It
// exists to compare its size with the same program on package host, in the neighboring directory.
package main
