package sim

import "time"

// queue is the event queue. Events run in time order, and in scheduling order at equal times.
type queue struct {
	now  time.Duration // since the start of the simulation
	seq  uint64
	heap []event
}

type event struct {
	at  time.Duration
	seq uint64
	run func()
}

func (e event) before(o event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// after schedules run.
func (q *queue) after(delay time.Duration, run func()) {
	q.seq++
	q.heap = append(q.heap, event{q.now + max(0, delay), q.seq, run})
	for i := len(q.heap) - 1; i > 0; {
		parent := (i - 1) / 2
		if !q.heap[i].before(q.heap[parent]) {
			break
		}
		q.heap[i], q.heap[parent] = q.heap[parent], q.heap[i]
		i = parent
	}
}

// next advances the clock to the next event and returns it, or nil if the queue is empty.
func (q *queue) next() func() {
	if len(q.heap) == 0 {
		return nil
	}
	first := q.heap[0]
	last := len(q.heap) - 1
	q.heap[0], q.heap[last] = q.heap[last], event{}
	q.heap = q.heap[:last]
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < last; child++ {
			if q.heap[child].before(q.heap[least]) {
				least = child
			}
		}
		if least == i {
			break
		}
		q.heap[i], q.heap[least] = q.heap[least], q.heap[i]
		i = least
	}
	q.now = first.at
	return first.run
}
