package statemachine

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/replica/group"
)

// Dir is the directory of a machine on its member's disk.
const Dir = "state"

// FirstConfig is the index of a group's initial configuration.
const FirstConfig group.Index = 1

// Kinds of commands that are not part of a history.
const (
	KindCompact  history.Kind = "compact"   // a compaction
	KindLease    history.Kind = "lease"     // a lease command
	KindLock     history.Kind = "lock"      // a transaction of the lock service
	KindAuth     history.Kind = "auth"      // an auth command
	KindPastRead history.Kind = "past-read" // a transaction that reads at a given revision
)

// ErrDenied is returned for a command that was rejected when it was applied, for lack of permission
// or space.
var ErrDenied = errors.New("denied")

// Machine is a replicated key-value state machine under test, with the methods that the simulator
// needs to inspect it.
type Machine interface {
	group.StateMachine
	// Fingerprint returns a 64-bit hash of the state.
	Fingerprint() uint64
	// Revision returns the current revision.
	Revision() int64
	// Read returns the keys in [key, end), or the single key if end is empty.
	Read(key, end string) ([]history.KV, error)
}

// Driver opens one type of machine, and encodes and decodes its commands.
type Driver interface {
	// Open opens the machine in Dir on fs. If create is set, it first creates the machine with the
	// given voters. leases is notified of lease changes, if the machine supports leases.
	Open(fs vfs.FS, voters []group.MemberID, create bool, leases lease.Observer) (Machine, error)
	// Encode returns the command for a write.
	Encode(o *history.Operation) []byte
	// Context returns the machine's payload for a membership change. joining lists the new members.
	// lineage is the ID that a forced new cluster gives its history, or "" for an ordinary change.
	Context(joining []group.MemberID, lineage string) []byte
	// Compact returns the command that compacts at revision, or nil if the machine has no
	// compaction.
	Compact(revision int64) []byte
	// Decode fills o with the result of its command.
	Decode(o *history.Operation, result any) error
}

// Observable is a machine that supports watches.
type Observable interface {
	Observe(store.Observer)
	Source() watch.Source
}

// Guarded is a machine with users and roles.
type Guarded interface {
	Auth() *auth.State
	// OnApply registers f to be called after each batch of entries is applied.
	OnApply(f func([]group.Entry))
}

// Leasing is a machine with leases.
type Leasing interface {
	Leases() []lease.Lease
	LookUpLease(lease.ID) (lease.Lease, bool)
	LeaseKeyCount(lease.ID) int
}

// IsDenied reports whether a command failed authorization when it was applied.
func IsDenied(err error) bool {
	return errors.Is(err, auth.ErrPermissionDenied) || errors.Is(err, auth.ErrOldRevision) ||
		errors.Is(err, auth.ErrUserEmpty)
}

// IsNoSpace reports whether a command was rejected because of the NOSPACE alarm.
func IsNoSpace(err error) bool { return errors.Is(err, store.ErrNoSpace) }

// IsOverQuota reports whether a command was rejected because of a prefix quota.
func IsOverQuota(err error) bool { return errors.Is(err, store.ErrQuotaExceeded) }
