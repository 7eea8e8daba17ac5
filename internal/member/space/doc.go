// Package space keeps a member's database within its quota. A Manager decides whether a write fits,
// raises the NOSPACE alarm, and runs auto-compaction, which is its only task. Prefix quotas are
// replicated, so the state machine enforces them; a Manager only reports them.
//
// Auto-compaction works by age or by number of revisions, as in etcd. Only the leader compacts, but
// all members sample revisions, so that a new leader knows which revisions are old enough.
//
// A Disk keeps the member's writes within the free disk space, by the thresholds of
// disk.Headroom. It has these goroutines:
//
//	runSampler    measures the disk and sets all limits; sleeps while the member is idle
//	runReclaimer  frees the space of compacted revisions
//
// The sampler also starts one for each announcement to a peer, and for a leadership transfer.
package space
