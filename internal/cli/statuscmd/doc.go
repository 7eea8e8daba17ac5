// Package statuscmd has the commands that report the health of a cluster and test its hardware.
//
// Package statuscmd implements "kvorum check". It measures disk latency, network latency and
// cluster performance under load, and compares the results with limits. It prints nothing: each
// report contains the measurements and one message per limit, with a remedy if the check failed.
package statuscmd
