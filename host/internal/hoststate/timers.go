package hoststate

import (
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
)

// The limits of timers, which package host documents. They must be the same on all members.
const (
	MaxTimerBytes     = 256 << 20
	maxTimerNameBytes = 1 << 10 // a name is part of a key, whose length an Engine may limit
	maxTimerCommand   = 1 << 20
	// recordOverheadBytes is what a timer or an event counts toward its limit, besides its data.
	recordOverheadBytes = 128
)

// timerPrefix precedes the name of a timer in the key of its record.
const timerPrefix = 't'

// timer is a command that is scheduled for a time.
type timer struct {
	name    string
	at      int64 // Unix nanoseconds
	command []byte
	place   int // in timerQueue
}

func timerKey(name string) []byte { return append([]byte{timerPrefix}, name...) }

func (t *timer) encode() []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(t.at)), t.command...)
}

func (t *timer) size() int { return recordOverheadBytes + len(t.name) + len(t.command) }

// timerQueue is a heap.Interface. Names break ties, so that the order does not depend on whether a
// member has applied the commands or loaded their records.
type timerQueue []*timer

func (q timerQueue) Len() int { return len(q) }

func (q timerQueue) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(q[i].at, q[j].at), cmp.Compare(q[i].name, q[j].name)) < 0
}

func (q timerQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].place, q[j].place = i, j
}

func (q *timerQueue) Push(x any) {
	x.(*timer).place = len(*q)
	*q = append(*q, x.(*timer))
}

func (q *timerQueue) Pop() any {
	last := len(*q) - 1
	t := (*q)[last]
	(*q)[last], *q = nil, (*q)[:last]
	return t
}

// countDue counts up to limit timers that are due, in the subtree at root.
func (q timerQueue) countDue(root int, now int64, limit int) int {
	if limit == 0 || root >= len(q) || q[root].at > now {
		return 0
	}
	n := 1 + q.countDue(2*root+1, now, limit-1)
	return n + q.countDue(2*root+2, now, limit-n)
}

// timerTable holds the pending timers.
type timerTable struct {
	// mu guards queue against other goroutines. The apply goroutine locks it only to write.
	mu     sync.Mutex
	queue  timerQueue
	byName map[string]*timer
	bytes  int
	sooner chan struct{} // signaled when the first deadline moves forward
}

// add adds a timer whose name is not in use.
func (tt *timerTable) add(t *timer, changed session.Recorder) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	heap.Push(&tt.queue, t)
	tt.byName[t.name] = t
	tt.bytes += t.size()
	if changed != nil {
		changed.Set(timerKey(t.name), t.encode())
	}
	if t.place == 0 {
		tt.signal()
	}
}

func (tt *timerTable) signal() {
	select {
	case tt.sooner <- struct{}{}:
	default:
	}
}

// remove removes a timer if it exists.
func (tt *timerTable) remove(name string, changed session.Recorder) {
	t := tt.byName[name]
	if t == nil {
		return
	}
	tt.mu.Lock()
	defer tt.mu.Unlock()
	heap.Remove(&tt.queue, t.place)
	delete(tt.byName, name)
	tt.bytes -= t.size()
	if changed != nil {
		changed.Remove(timerKey(name))
	}
}

func (tt *timerTable) each(f func(key, value []byte) error) error {
	for _, t := range tt.queue {
		if err := f(timerKey(t.name), t.encode()); err != nil {
			return err
		}
	}
	return nil
}

func (tt *timerTable) load(key, value []byte) error {
	name := string(key[1:])
	if len(value) < 8 || tt.byName[name] != nil {
		return fmt.Errorf("the record of timer %q is malformed", name)
	}
	at := int64(binary.BigEndian.Uint64(value))
	tt.add(&timer{name: name, at: at, command: bytes.Clone(value[8:])}, nil)
	return nil
}

// replace takes over the timers of a table that has been loaded.
func (tt *timerTable) replace(from *timerTable) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.queue, tt.byName, tt.bytes = from.queue, from.byName, from.bytes
	tt.signal()
}

// applyTimer executes a kindTimer command. The timer is removed in the same atomic step in which
// its command is applied, so a repeated or late proposal cannot apply that command again.
func (s *State) applyTimer(run Executor) session.Reply {
	if len(s.timers.queue) == 0 || s.timers.queue[0].at > s.running.clock {
		return session.Reply{}
	}
	t := s.timers.queue[0]
	s.timers.remove(t.name, s.changed)
	r := s.runCommand(t.command, run)
	if r.Err != nil {
		r.Err = fmt.Errorf("timer %q: %w", t.name, r.Err)
	}
	return r
}

// NextTimer returns the earliest deadline, and whether there is a timer.
func (s *State) NextTimer() (time.Time, bool) {
	s.timers.mu.Lock()
	defer s.timers.mu.Unlock()
	if len(s.timers.queue) == 0 {
		return time.Time{}, false
	}
	return time.Unix(0, s.timers.queue[0].at), true
}

// DueTimers counts up to limit timers that a command with the timestamp now could fire.
func (s *State) DueTimers(now time.Time, limit int) int {
	s.timers.mu.Lock()
	defer s.timers.mu.Unlock()
	return s.timers.queue.countDue(0, max(now.UnixNano(), s.latestTime.Load()), limit)
}

// TimerAdded is signaled when NextTimer may have become earlier. It supports one receiver.
func (s *State) TimerAdded() <-chan struct{} { return s.timers.sooner }
