package checker

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
)

// Kind is the type of an operation.
type Kind uint8

// The kinds of operation.
const (
	// Read reads its keys.
	Read Kind = iota
	// Put writes all its keys at one revision.
	Put
	// Delete removes its keys.
	Delete
	// Change is a conditional transaction. It writes its keys if the first has mod revision Expect,
	// and reads them otherwise.
	Change
	// WatchEvent is a pseudo-operation that represents an event received by a watcher.
	WatchEvent
)

var kindNames = [...]string{"read", "put", "delete", "change", "watch event for"}

// String returns the name of the kind.
func (k Kind) String() string { return kindNames[k] }

// Outcome is the outcome of an operation.
type Outcome uint8

// The outcomes.
const (
	// Unknown means that the operation may take effect at any later time, or never.
	Unknown Outcome = iota
	// Done means that the operation succeeded.
	Done
	// Refused means that the operation failed and had no effect.
	Refused
)

// Operation is one request and its response.
type Operation struct {
	// Client and Number locate the operation: it is History.Clients[Client][Number].
	Client, Number int32
	// From and To give the range of key numbers: From <= n < To.
	From, To uint32
	Kind     Kind
	Outcome  Outcome
	// Stale marks a serializable Read, which may return old data.
	Stale bool
	// Held is true if the condition of a Change was true.
	Held bool
	// Expect is the mod revision that a Change requires of its first key, or 0 if the key must not
	// exist.
	Expect int64
	// Call and Return are the start and end times, relative to the start of the run. If the outcome
	// is Unknown, Return is when the member responded with a timeout, or 0 if it did not respond.
	Call, Return time.Duration
	// Revision is the revision in the response header. For a write, it is the write's revision.
	Revision int64
	// Member is the ID of the member that responded.
	Member uint64
	// Seen lists the versions that were read or deleted, in key order.
	Seen []Version
}

// Version is the value that a key received at a revision. Value 0 means that it was deleted.
type Version struct {
	Key      uint32
	Value    uint64
	Revision int64
}

// Foreign represents a value that no client of the run wrote.
const Foreign = ^uint64(0)

// Every written value has a unique number (see Value). From the high bits to the low bits, it holds
// the client, the client's operation number (numberBits), and the index of the key within that
// operation (partBits).
const (
	partBits, numberBits = 8, 32
	// MaxKeys limits the number of keys in one write.
	MaxKeys = 1 << partBits
)

// Value returns the number of the value that the given operation writes to its n-th key. It is
// never 0 or Foreign.
func Value(client, number int32, n uint32) uint64 {
	return uint64(client+1)<<(partBits+numberBits) | uint64(uint32(number))<<partBits | uint64(n)
}

// writer is the inverse of Value.
func writer(value uint64) (client, number int32, n uint32) {
	return int32(value>>(partBits+numberBits)) - 1, int32(uint32(value >> partBits)),
		uint32(value & (MaxKeys - 1))
}

// written returns the operation that wrote a value, or nil if there is none.
func (h *History) written(value uint64) *Operation {
	client, number, _ := writer(value)
	if value == 0 || value == Foreign || client < 0 || int(client) >= len(h.Clients) ||
		number < 0 || int(number) >= len(h.Clients[client]) {
		return nil
	}
	return &h.Clients[client][number]
}

// wrote reports whether o is known to have changed the store.
func (o *Operation) wrote() bool {
	return o.Outcome == Done && (o.Kind == Put || o.Kind == Delete && len(o.Seen) > 0 ||
		o.Kind == Change && o.Held)
}

// find returns the version of key that o observed.
func (o *Operation) find(key uint32) (Version, bool) {
	n, ok := slices.BinarySearchFunc(o.Seen, key, func(v Version, key uint32) int {
		return cmp.Compare(v.Key, key)
	})
	if !ok {
		return Version{}, false
	}
	return o.Seen[n], true
}

// Watch holds what one watcher received for the keys From <= n < To.
type Watch struct {
	From, To uint32
	// After is the revision after which the watch started.
	After int64
	// Broken is the error that ended the watch early. If it is set, the last events may be missing.
	Broken error
	Events []Event
	// Notices lists the progress notifications.
	Notices []Notice
}

// Notice is a progress notification: all events up to Revision have been delivered.
type Notice struct {
	Revision int64
	// Events is the number of events received before the notification.
	Events int
	At     time.Duration
}

// Event is a change received by a watcher.
type Event struct {
	Version
	// At is the arrival time, and Response the sequence number of the watch response.
	At       time.Duration
	Response int32
}

func (e Event) operation(watch int) Operation {
	return Operation{
		Client: int32(-1 - watch), Kind: WatchEvent, Outcome: Done, From: e.Key, To: e.Key + 1,
		Call: e.At, Return: e.At, Revision: e.Revision, Seen: []Version{e.Version},
	}
}

// Lease records the lifetime of a key that is attached to a lease.
type Lease struct {
	ID  int64
	TTL time.Duration
	// Renewed is when the last successful renewal was sent. Gone is when the key's deletion was
	// observed, or 0 if it was not.
	Renewed, Gone time.Duration
	// There is the start time of a read that still found the key long after its TTL, or 0 if there
	// was no such read. Led is the time since which no leader election had occurred before that
	// read; it matters because a new leader resets every lease's TTL.
	There, Led time.Duration
}

// Span is a time interval.
type Span struct{ From, To time.Duration }

// Hold is an interval during which a client held a lock. Until is when it started to release it.
type Hold struct {
	Lock         string
	Client       int32
	Token        int64
	Since, Until time.Duration
}

// History is everything that was observed during a run.
type History struct {
	// Clients holds each client's operations in call order.
	Clients [][]Operation
	Watches []Watch
	Leases  []Lease
	Holds   []Hold
	// Clusters maps each cluster ID seen in a response to one of its members.
	Clusters map[uint64]uint64
	// Disturbed lists the intervals during which faults were injected.
	Disturbed []Span
	// RecoveryFailures lists the members that did not recover from a fault.
	RecoveryFailures []RecoveryFailure
	// KeyName returns the name of key n in the store.
	KeyName func(n uint32) string
}

// Operations returns the total number of operations.
func (h *History) Operations() (n int) {
	for _, ops := range h.Clients {
		n += len(ops)
	}
	return n
}

// all iterates over all operations, client by client.
func (h *History) all() iter.Seq[*Operation] {
	return func(yield func(*Operation) bool) {
		for _, ops := range h.Clients {
			for i := range ops {
				if !yield(&ops[i]) {
					return
				}
			}
		}
	}
}

// name returns the name of a key, or its number if KeyName is nil.
func (h *History) name(key uint32) string {
	if h.KeyName == nil {
		return fmt.Sprintf("key %d", key)
	}
	return h.KeyName(key)
}

// actor names the client or watcher that an operation belongs to.
func (o *Operation) actor() string {
	if o.Kind == WatchEvent {
		return fmt.Sprintf("watcher %d", -o.Client)
	}
	who := fmt.Sprintf("client %d", o.Client)
	if o.Member != 0 {
		who += fmt.Sprintf(" at member %x", o.Member)
	}
	return who
}

// maxDescribedKeys limits the number of keys that Describe lists.
const maxDescribedKeys = 8

// Describe formats an operation and its response on one line.
func (h *History) Describe(o *Operation) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", o.Kind, h.name(o.From))
	if o.To > o.From+1 {
		fmt.Fprintf(&b, " to %s", h.name(o.To-1))
	}
	switch {
	case o.Kind == Change:
		fmt.Fprintf(&b, " if its mod revision is %d", o.Expect)
	case o.Stale:
		b.WriteString(" (may be stale)")
	}
	if o.Outcome != Done && (o.Kind == Put || o.Kind == Change) {
		fmt.Fprintf(&b, ", value %s", ValueText(Value(o.Client, o.Number, 0)))
	}
	switch {
	case o.Outcome == Unknown:
		return b.String() + ": no response"
	case o.Outcome == Refused:
		return b.String() + ": rejected"
	case o.Kind == Change && o.Held:
		b.WriteString(": written")
	case o.Kind == Change:
		b.WriteString(": condition false")
	}
	fmt.Fprintf(&b, ", revision %d", o.Revision)
	if o.Kind == Put || o.Kind == Change && o.Held {
		fmt.Fprintf(&b, ", value %s", ValueText(Value(o.Client, o.Number, 0)))
	}
	for i, v := range o.Seen {
		if i == maxDescribedKeys {
			fmt.Fprintf(&b, ", and %d more", len(o.Seen)-i)
			break
		}
		if v.Value == 0 {
			fmt.Fprintf(&b, ", %s deleted", h.name(v.Key))
			continue
		}
		fmt.Fprintf(&b, ", %s = %s (mod revision %d)", h.name(v.Key), ValueText(v.Value),
			v.Revision)
	}
	if len(o.Seen) == 0 && !o.wrote() {
		b.WriteString(", no keys found")
	}
	return b.String()
}

// ValueText returns the prefix of the stored value that has the given number.
func ValueText(value uint64) string {
	if value == Foreign {
		return "(not written by this run)"
	}
	return fmt.Sprintf("%016x", value)
}
