// Package programs builds the binaries that tests and benchmarks compare: kvorum from this
// repository, and etcd and its tools from their published modules. Environment variables can name
// existing binaries instead. Package internal/ops/devcluster/procs runs them.
package programs
