package archive

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// Mark records how far a group had progressed at a point in time.
type Mark struct {
	// Index is the last applied entry.
	Index group.Index `json:"index"`
	// Label is the application's number for that state, such as a revision, or 0 if it has none.
	// Labels never decrease.
	Label uint64 `json:"label"`
	// Time is when the state was observed, truncated to milliseconds.
	Time time.Time `json:"time"`
}

// state describes m for messages, by its label if it has one and otherwise by its index.
func (m Mark) state() string {
	if m.Label == 0 {
		return fmt.Sprintf("entry %d", m.Index)
	}
	return fmt.Sprintf("revision %d", m.Label)
}

// maxMarks limits the marks kept in memory while nothing can be archived. It covers a few hours at
// full resolution.
const maxMarks = 1 << 15

// markQueue holds the marks that have not been archived, in ascending index order. It is safe for
// concurrent use.
type markQueue struct {
	mu    sync.Mutex
	marks []Mark
}

// add appends m unless its index has not advanced.
func (t *markQueue) add(m Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.marks); n > 0 && t.marks[n-1].Index >= m.Index {
		return
	}
	if len(t.marks) == maxMarks { // halve the resolution
		for i := range maxMarks / 2 {
			t.marks[i] = t.marks[2*i+1]
		}
		t.marks = t.marks[:maxMarks/2]
	}
	t.marks = append(t.marks, m)
}

// forget drops the marks up to and including index upTo.
func (t *markQueue) forget(upTo group.Index) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, _ := slices.BinarySearchFunc(t.marks, upTo+1, byIndex)
	t.marks = append(t.marks[:0], t.marks[n:]...)
}

// after returns a copy of the marks beyond index.
func (t *markQueue) after(index group.Index) []Mark {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, _ := slices.BinarySearchFunc(t.marks, index+1, byIndex)
	return slices.Clone(t.marks[n:])
}

// lag returns the age of the first mark beyond index, or 0 if there is none.
func (t *markQueue) lag(index group.Index, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, _ := slices.BinarySearchFunc(t.marks, index+1, byIndex)
	if n == len(t.marks) {
		return 0
	}
	return max(0, now.Sub(t.marks[n].Time))
}

func byIndex(m Mark, index group.Index) int { return cmp.Compare(m.Index, index) }
