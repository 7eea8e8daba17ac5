// Package budget keeps a member within one memory budget.
//
// LimitsFor derives the limits of all caches, queues and buffers from the budget, which comes from
// a flag (ParseSize) or from the container (CgroupLimit). The key index has no limit of its own,
// because it must grow with the data. A Governor therefore watches the total, and as the budget
// fills up it shrinks the caches, delays writes, and finally rejects them.
//
// A limit on the size of one request is not enough: requests arrive concurrently, they
// expand when they are decompressed or decoded, and a small request can have a large
// response. A Budget counts estimated bytes for all requests of a member. A Reservation
// is the part that one request holds, and is charged before the memory is allocated.
//
// The package starts no goroutines and changes no setting of the Go runtime. Budgets are local
// settings, so they never decide what a replicated command changes.
package budget
