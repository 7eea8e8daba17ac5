// Package statuscmd has the commands that report the health of a cluster and test its hardware.
//
// For "kvorum check", the files perf*.go measure disk latency, network latency and cluster
// performance under load, and compare the results with limits. They print nothing: each report
// contains the measurements and one message per limit, with a remedy if the check failed.
package statuscmd
