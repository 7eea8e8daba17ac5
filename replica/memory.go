package replica

import "github.com/kvorum/kvorum/replica/core"

// WithQueueBytes returns l with the limit of every queue of commands and entries lowered to at most
// sizeBytes, for a member that has little memory. Limits that are already set are kept. A size of 0
// changes nothing.
func (l Limits) WithQueueBytes(sizeBytes int64) Limits {
	if sizeBytes <= 0 {
		return l
	}
	set(&l.QueuedBytes, int(min(sizeBytes, DefaultQueuedBytes)))
	set(&l.InboxBytes, min(sizeBytes, DefaultInboxBytes))
	// Less is in flight than fits in the receiver's inbox, which drops the excess.
	set(&l.Core.InflightBytes, uint64(min(sizeBytes/2+1, core.DefaultInflightBytes)))
	set(&l.Core.UncommittedBytes, uint64(min(sizeBytes, core.DefaultUncommittedBytes)))
	set(&l.Core.ApplyBytes, uint64(min(sizeBytes/2+1, core.DefaultApplyBytes)))
	return l
}
