// Package budget divides a memory budget and counts the bytes of requests.
//
// LimitsFor derives the limits of all caches, queues and buffers from the budget, which comes from
// a flag (ParseSize) or from the container (CgroupLimit).
//
// A limit on the size of one request is not enough: requests arrive concurrently, they
// expand when they are decompressed or decoded, and a small request can have a large
// response. A Budget counts estimated bytes for all requests of a process. A Reservation
// is the part that one request holds, and is charged before the memory is allocated.
//
// The package starts no goroutines and changes no setting of the Go runtime. Budgets are local
// settings, so they never decide what a replicated command changes.
package budget
