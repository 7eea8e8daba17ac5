// Package load holds the workloads that the suites share. [Writes] records every acknowledged
// write, so that a test can check afterward that none was lost.
//
// Loads that measure latency use package hammer, with package rpc if the client's CPU time matters.
// The load of a Kubernetes cluster is package kubeload, which "kvorum hammer" uses too.
package load
