package history

import (
	"errors"
	"fmt"
	"strings"
)

// ErrUndecided is returned by Linearizable if the search exceeds its step budget. The history may
// or may not be linearizable.
var ErrUndecided = errors.New("undecided: the search for a linearization exceeded its step limit")

// maxReported limits the number of operations that a Violation prints.
const maxReported = 40

// Violation is a violated consistency guarantee.
type Violation struct {
	// Check is the name of the function that found the violation, in lower case.
	Check string
	// Reason describes the violation in one sentence.
	Reason string
	// Operations lists the operations that cannot be explained.
	Operations []Operation
}

// Error returns the reason, followed by one line per operation.
func (v *Violation) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", v.Check, v.Reason)
	for i := range v.Operations {
		if i == maxReported {
			fmt.Fprintf(&b, "\n  ... and %d more", len(v.Operations)-i)
			break
		}
		fmt.Fprintf(&b, "\n  %s", &v.Operations[i])
	}
	return b.String()
}

// NewViolation returns a Violation with copies of the operations, and a formatted reason.
func NewViolation(check string, ops []*Operation, format string, args ...any) *Violation {
	v := &Violation{Check: check, Reason: fmt.Sprintf(format, args...)}
	for _, o := range ops {
		v.Operations = append(v.Operations, *o)
	}
	return v
}
