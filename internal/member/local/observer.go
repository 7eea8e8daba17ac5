package local

import (
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// Observer receives a member's timing measurements. Its methods are called on the goroutines that
// do the work and must return quickly.
type Observer interface {
	// LogSynced reports the duration of an fsync of the Raft log.
	LogSynced(took time.Duration)
	// Applied reports the time taken to apply a batch of entries.
	Applied(entries int, took time.Duration)
	// RoundTrip reports the round-trip time to a peer.
	RoundTrip(to group.MemberID, took time.Duration)
	// LeaseGranted reports the TTL of a lease when its grant is applied.
	LeaseGranted(ttl time.Duration)
	// Hashed reports the time taken to hash the keys.
	Hashed(took time.Duration)
	// SnapshotSent reports the time taken to stream a snapshot to a client.
	SnapshotSent(took time.Duration)
	// LogWritten reports the duration of a write to the Raft log, excluding fsync. Only one in
	// every raftlog.WritesMeasured writes is sampled.
	LogWritten(took time.Duration)
	// Took reports the duration of an infrequent operation.
	Took(w Work, took time.Duration)
	// StateSent and StateReceived report the duration and result of a snapshot transfer to or from
	// a peer.
	StateSent(to group.MemberID, took time.Duration, err error)
	StateReceived(from group.MemberID, took time.Duration, err error)
	// Pruned reports the removal of a batch of compacted revisions.
	Pruned(p store.PruneStep)
	// Promoted reports a learner promotion. err is the reason if it failed.
	Promoted(err error)
}

// Work identifies an infrequent operation whose duration is measured.
type Work int

const (
	// FlushState makes the database durable, so that the Raft log can be truncated.
	FlushState Work = iota
	// ReceiveState receives a snapshot from the leader and stages it.
	ReceiveState
	// InstallState replaces the database with a staged snapshot.
	InstallState
	// HashAll is the Hash RPC, and Defragmentation the Defragment RPC.
	HashAll
	Defragmentation
	// WorkKinds is the number of Work values.
	WorkKinds
)

// nopObserver discards all measurements.
type nopObserver struct{}

func (nopObserver) LogSynced(time.Duration)                 {}
func (nopObserver) Applied(int, time.Duration)              {}
func (nopObserver) RoundTrip(group.MemberID, time.Duration) {}
func (nopObserver) LeaseGranted(time.Duration)              {}
func (nopObserver) Hashed(time.Duration)                    {}
func (nopObserver) SnapshotSent(time.Duration)              {}
func (nopObserver) LogWritten(time.Duration)                {}
func (nopObserver) Took(Work, time.Duration)                {}
func (nopObserver) Pruned(store.PruneStep)                  {}

func (nopObserver) StateSent(group.MemberID, time.Duration, error)     {}
func (nopObserver) StateReceived(group.MemberID, time.Duration, error) {}
func (nopObserver) Promoted(error)                                     {}
