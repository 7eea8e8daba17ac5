package watch

// maxQueued limits a stream's queue, in addition to one delivery for each of its watchers. etcd
// starts to merge revisions for a client that is 128 responses behind. This limit is higher,
// because one Apply can report thousands of revisions before any client could read them.
const maxQueued = 4096

// delivery is a response that a current watcher is due: its events of one revision. It refers to
// no event, so a client that does not read keeps no values in memory.
type delivery struct {
	watcher  *watcher
	revision int64
	// first and last are the positions, within the revision, of the first and the last event.
	first, last uint32
}

// queue holds a stream's deliveries in revision order. They are numbered from 1.
type queue struct {
	items []delivery // from head onward
	head  int
	// removed and added are the numbers of the last deliveries that left and entered the queue.
	removed, added uint64
}

func (q *queue) pending() []delivery { return q.items[q.head:] }

// add records that the event at a position of the latest revision is for w.
func (q *queue) add(w *watcher, revision int64, position uint32) {
	if w.queued > q.removed {
		if d := &q.pending()[w.queued-q.removed-1]; d.revision == revision {
			d.last = position
			return
		}
	}
	q.items = append(q.items, delivery{w, revision, position, position})
	q.added++
	w.queued = q.added
}

// removeUpTo removes the deliveries up to a number, unless they have been removed already. An
// empty queue keeps its array if that has space for at most spare deliveries.
func (q *queue) removeUpTo(number uint64, spare int) {
	if number <= q.removed {
		return
	}
	q.head, q.removed = q.head+int(number-q.removed), number
	if 2*q.head < len(q.items) {
		return
	}
	n := copy(q.items, q.pending())
	clear(q.items[n:])
	if q.items, q.head = q.items[:n], 0; n == 0 && cap(q.items) > spare {
		q.items = nil
	}
}
