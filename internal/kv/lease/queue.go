package lease

import (
	"container/heap"
	"time"
)

// deadline is an entry of a queue.
type deadline struct {
	at   time.Time
	item *item
	// position is the index in the queue plus one, or 0 if the deadline is not queued.
	position int
}

// queue is a min-heap of deadlines.
type queue []*deadline

// schedule queues d for a time, or moves it if it is queued already.
func (q *queue) schedule(d *deadline, at time.Time) {
	d.at = at
	if d.position == 0 {
		heap.Push(q, d)
	} else {
		heap.Fix(q, d.position-1)
	}
}

// cancel removes d if it is queued.
func (q *queue) cancel(d *deadline) {
	if d.position > 0 {
		heap.Remove(q, d.position-1)
	}
}

// isDue reports whether the earliest deadline has been reached.
func (q queue) isDue(now time.Time) bool { return len(q) > 0 && !q[0].at.After(now) }

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].at.Before(q[j].at) }
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].position, q[j].position = i+1, j+1
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	d := x.(*deadline)
	*q = append(*q, d)
	d.position = len(*q)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	last := len(*q) - 1
	d := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	d.position = 0
	return d
}
