// Package latency explains the latency of a cluster's requests from the reports of its members, and
// has the result, Top, that "kvorum top" and the console show. It performs no I/O and reads no
// clock.
package latency
