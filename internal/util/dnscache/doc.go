// Package dnscache resolves and dials host names for callers whose timeouts are shorter than a slow
// DNS lookup.
//
// While the first name server is down, every lookup takes five seconds or more. A caller that gives
// up sooner and retries would never get a result. Here, a lookup continues in its own goroutine
// after its caller has gone, and the next attempt uses its result. Every call still starts or joins
// a lookup, so an earlier result is used only while DNS is slow.
package dnscache
