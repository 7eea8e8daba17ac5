// Package arena lends memory to a response until it has been encoded.
//
// A list copies each value that it reads from disk, and the copy is garbage a millisecond later.
// Collecting it takes a quarter of the list's CPU time, because each collection scans the key
// index. An Arena reuses that memory instead. The package starts no goroutines.
package arena
