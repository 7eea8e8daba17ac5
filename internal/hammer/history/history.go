package history

import (
	"fmt"
	"math"
	"strings"
)

// Kind is the type of an operation.
type Kind string

// The kinds of operation.
const (
	// Put writes Value to Key.
	Put Kind = "put"
	// Get reads Key.
	Get Kind = "get"
	// Delete removes Key and returns the deleted value in KVs.
	Delete Kind = "delete"
	// CompareAndPut writes Value to Key if its mod revision is ExpectRevision, where 0 means that
	// the key is absent. Otherwise, it reads Key.
	CompareAndPut Kind = "compare-and-put"
	// Range reads all keys from Key up to, not including, End.
	Range Kind = "range"
)

// Outcome is the outcome of an operation.
type Outcome string

// The outcomes; see the package comment.
const (
	Done    Outcome = "done"
	Unknown Outcome = "unknown"
	Refused Outcome = "refused"
)

// KV is a key-value pair returned by a read.
type KV struct {
	Key         string
	Value       string
	ModRevision int64
}

// Operation is one operation of one client.
type Operation struct {
	Client int
	Kind   Kind
	Key    string
	// End is the end of a Range.
	End string
	// Value is what Put and CompareAndPut write. No two operations write the same value.
	Value string
	// ExpectRevision is CompareAndPut's condition.
	ExpectRevision int64
	// ExpectValue is the value that was read at ExpectRevision, or "" if ExpectRevision is 0. It is
	// not sent to the store.
	ExpectValue string
	// Serializable marks a Get or Range that may be stale.
	Serializable bool
	// Node is the member that received the request. It is used only in failure reports.
	Node string

	// Call and Return are the start and end times, with Call <= Return. Return is undefined unless
	// Outcome is Done.
	Call   int64
	Return int64

	Outcome Outcome
	// Revision is the revision in the response. For a write that changed the store, it is the
	// write's revision.
	Revision int64
	// Succeeded is true if a CompareAndPut wrote its value.
	Succeeded bool
	// KVs holds the result of a Get, a Range or a failed CompareAndPut, or the pair that a Delete
	// removed.
	KVs []KV
}

// Wrote reports whether o is known to have changed the store.
func (o *Operation) Wrote() bool {
	if o.Outcome != Done {
		return false
	}
	switch o.Kind {
	case Put:
		return true
	case Delete:
		return len(o.KVs) > 0
	case CompareAndPut:
		return o.Succeeded
	}
	return false
}

// Writes reports whether o is of a kind that can change the store.
func (o *Operation) Writes() bool { return o.Kind != Get && o.Kind != Range }

// end returns the latest time at which o can have taken effect.
func (o *Operation) end() int64 {
	if o.Outcome == Unknown {
		return math.MaxInt64
	}
	return o.Return
}

// Covers reports whether o reads or writes key.
func (o *Operation) Covers(key string) bool {
	if o.Kind == Range {
		return o.Key <= key && key < o.End
	}
	return o.Key == key
}

// Find returns the pair that o observed for key.
func (o *Operation) Find(key string) (KV, bool) {
	for _, kv := range o.KVs {
		if kv.Key == key {
			return kv, true
		}
	}
	return KV{}, false
}

// String formats the operation on one line.
func (o *Operation) String() string {
	var b strings.Builder
	end := fmt.Sprint(o.Return)
	if o.Outcome == Unknown {
		end = "?"
	}
	fmt.Fprintf(&b, "[%d,%s] client %d", o.Call, end, o.Client)
	if o.Node != "" {
		fmt.Fprintf(&b, " at %s", o.Node)
	}
	fmt.Fprintf(&b, ": %s %q", o.Kind, o.Key)
	if o.Kind == Range {
		fmt.Fprintf(&b, "..%q", o.End)
	}
	if o.Serializable {
		b.WriteString(" (may be stale)")
	}
	if o.Kind == CompareAndPut {
		fmt.Fprintf(&b, " if at revision %d", o.ExpectRevision)
	}
	if o.Value != "" {
		fmt.Fprintf(&b, " = %q", o.Value)
	}
	if o.Outcome != Done {
		fmt.Fprintf(&b, " -> %s", o.Outcome)
		return b.String()
	}
	fmt.Fprintf(&b, " -> revision %d", o.Revision)
	if o.Kind == CompareAndPut {
		fmt.Fprintf(&b, ", written: %v", o.Succeeded)
	}
	for _, kv := range o.KVs {
		fmt.Fprintf(&b, ", %q = %q (mod revision %d)", kv.Key, kv.Value, kv.ModRevision)
	}
	if len(o.KVs) == 0 && (!o.Writes() || o.Kind == Delete) {
		b.WriteString(", no keys found")
	}
	return b.String()
}

// History is a list of operations in any order.
type History []Operation

// Validate rejects a malformed history. It returns the index of the operation that wrote each
// value.
func (h History) Validate() (writers map[string]int, err error) {
	writers = make(map[string]int, len(h))
	for i := range h {
		o := &h[i]
		switch o.Kind {
		case Put, Get, Delete, CompareAndPut, Range:
		default:
			return nil, fmt.Errorf("operation %d: unknown kind %q", i, o.Kind)
		}
		switch o.Outcome {
		case Unknown, Refused:
		case Done:
			if o.Return < o.Call {
				return nil, fmt.Errorf("operation %d returned before it was called: %s", i, o)
			}
		default:
			return nil, fmt.Errorf("operation %d: unknown outcome %q", i, o.Outcome)
		}
		if o.Kind != Put && o.Kind != CompareAndPut {
			continue
		}
		if other, twice := writers[o.Value]; twice {
			return nil, fmt.Errorf("operations %d and %d write the same value %q: every value "+
				"must be unique", other, i, o.Value)
		}
		writers[o.Value] = i
	}
	return writers, nil
}
