// Package sizes measures "kvorum du" among many keys, and its effect on the latency of puts.
package sizes
