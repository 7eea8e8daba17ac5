// Package checkcmd has "kvorum check", which tests a machine, a configuration or a cluster.
//
// The files perf*.go measure disk latency, network latency and cluster
// performance under load, and compare the results with limits. They print nothing: each report
// contains the measurements and one message per limit, with a remedy if the check failed.
package checkcmd
