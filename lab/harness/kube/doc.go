// Package kube runs a real Kubernetes API server, and its other components, for tests and
// benchmarks. The processes are managed by package procs.
package kube
