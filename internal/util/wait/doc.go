// Package wait has the ways in which a goroutine waits: a sleep that a context ends, capped
// exponential backoff, receives that a context or a timeout ends, signals and tickers.
//
// All tickers fire together. A process with hundreds of members would otherwise wake a thread for
// each periodic task of each member. The package has no goroutine between two ticks.
package wait
