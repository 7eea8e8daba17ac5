// Package wait provides nonblocking operations on channels that carry no data.
//
// Package wait provides a context-aware sleep and capped exponential backoff. It starts no
// goroutines.
//
// Package wait provides tickers that fire together. A process with hundreds of members would
// otherwise wake a thread for each periodic task of each member.
//
// A ticker has no goroutine between its ticks.
package wait
