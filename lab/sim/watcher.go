package sim

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

// openHub creates m's watch hub, if its state machine supports watches.
func (m *member) openHub() {
	m.leases, _ = m.state.(statemachine.Leasing)
	o, ok := m.state.(statemachine.Observable)
	if !ok {
		return
	}
	m.hub = watch.NewHub(o.Source(), watch.Options{
		RingBytes: m.w.profile.ringBytes, ResponseBytes: 2000, FragmentBytes: 1000,
	})
	o.Observe(observedHub{m.hub, m})
}

// observedHub is a watch hub whose events are checked against the invariants.
type observedHub struct {
	*watch.Hub
	m *member
}

// Recording implements store.Observer. The invariant checks always need the events.
func (h observedHub) Recording() bool {
	h.m.maybeFlushEngine()
	return true
}

// Applied implements store.Observer.
func (h observedHub) Applied(revision int64, events []mvcc.Event, _ bool) {
	h.m.w.invariants.checkEvents(h.m, events)
	h.m.maybeFlushEngine()
	recorded := h.Hub.Recording()
	if !recorded {
		events = nil
	}
	h.Hub.Applied(revision, events, recorded)
}

// watcher is a client that watches all keys at a random speed. It moves from member to member, and
// resumes where it left off or, in some runs, at a random revision.
type watcher struct {
	w  *world
	id int
	// next is the first revision that the watcher has not received, or 0 until its start revision
	// is known.
	next int64
	// part counts the events that have already been received, in fragments, for the revision in the
	// next field.
	part int

	m           *member
	incarnation int
	stream      *watch.Stream
}

// follow opens a watch stream on a random member.
func (x *watcher) follow() {
	w := x.w
	m := pick(w.rng, w.active...)
	if !m.serves() || w.healing && !w.invariants.configs.now().Contains(m.id) {
		w.after(drawTime(w.rng, 0, 500*time.Millisecond), x.follow)
		return
	}
	w.counts[WatchStreams]++
	if w.profile.watchJumps && !w.healing && w.rng.IntN(2) == 0 {
		w.counts[WatchJumps]++
		x.next = m.drawRevision()
	}
	x.m, x.incarnation, x.stream, x.part = m, m.incarnation, m.hub.NewStream(), 0
	x.stream.Connection = x
	x.stream.Create(watch.Spec{
		Key: []byte(lowestKey), End: []byte(highestKey), Start: x.next, PrevKV: w.rng.IntN(2) == 0,
		Fragment: w.rng.IntN(2) == 0, Notify: true, NoDelete: x.skipsDeletes(),
	})
	w.after(drawMean(w.rng, w.profile.pumpMean), x.pump)
}

// skipsDeletes reports whether the watcher filters out deletions. It then learns of some revisions
// only through progress notifications.
func (x *watcher) skipsDeletes() bool { return x.id%2 == 1 }

// due returns the changes that the watcher must receive for its next revision.
func (x *watcher) due() []changed {
	return slices.DeleteFunc(slices.Clone(x.w.invariants.changes[x.next]), func(c changed) bool {
		return c.deleted && x.skipsDeletes()
	})
}

// alive reports whether the stream is still open.
func (x *watcher) alive() bool {
	return x.stream != nil && x.m.up &&
		x.m.incarnation == x.incarnation
}

// leave closes the stream and schedules a new one.
func (x *watcher) leave() {
	if x.alive() {
		x.stream.Close()
	}
	x.stream = nil
	x.w.after(drawTime(x.w.rng, 0, 200*time.Millisecond), x.follow)
}

// pump receives a random number of pending responses.
func (x *watcher) pump() {
	w := x.w
	switch {
	case !x.alive():
		x.leave()
		return
	// a removed member gets no new events
	case w.healing && !w.invariants.configs.now().Contains(x.m.id):
		x.leave()
		return
	case x.m.paused || x.m.captured != nil:
		w.after(drawMean(w.rng, w.profile.pumpMean), x.pump)
		return
	}
	switch w.rng.IntN(12) {
	case 0:
		x.stream.Progress()
	case 1:
		x.stream.NotifyProgress()
	case 2:
		if !w.healing && w.rng.IntN(4) == 0 {
			x.leave()
			return
		}
	case 3:
		x.m.hub.RevisionRead(x, []byte(lowestKey), x.next)
	}
	x.stream.NotifyAdvance()
	most := 1 + w.rng.IntN(4)
	if w.healing { // no slow consumers while healing
		most = 1 << 20
	}
	for range most {
		r := x.stream.Next()
		if r == nil {
			x.stream.NotifyAdvance()
			break
		}
		x.take(r)
		if r.Canceled {
			x.leave()
			return
		}
	}
	w.after(drawMean(w.rng, w.profile.pumpMean), x.pump)
}

// take checks a response against the recorded changes.
func (x *watcher) take(r *watch.Response) {
	w := x.w
	w.trace.note("watch", uint64(x.id), uint64(r.Revision), uint64(len(r.Events())))
	switch {
	case r.Created && r.Canceled:
		w.fail("watcher %d at member %s: the watch was rejected: %v", x.id, x.m.id, r.Reason)
	case r.Created:
		if x.next == 0 {
			x.next = r.Revision + 1
		}
	case r.CompactRevision != 0:
		if w.counts[WatchCompacted]++; r.CompactRevision <= x.next {
			w.fail("watcher %d at member %s: revision %d was reported as compacted, but the "+
				"compaction revision is only %d", x.id, x.m.id,
				x.next, r.CompactRevision)
		}
		x.next, x.part = r.CompactRevision, 0
	case r.Canceled:
		if !x.m.mayFail {
			w.fail("watcher %d at member %s: the watch was canceled: %v", x.id, x.m.id, r.Reason)
		}
	case len(r.Events()) == 0:
		w.counts[WatchProgress]++
		x.passed(r.Revision)
	default:
		for _, e := range r.Events() {
			x.event(e)
		}
		if !r.Fragment {
			x.passed(r.Revision)
		}
	}
}

// event checks that e is the next expected change.
func (x *watcher) event(e mvcc.Event) {
	w := x.w
	w.counts[WatchEvents]++
	if e.Revision.Main < x.next {
		w.fail("watcher %d at member %s: received an event of revision %d while expecting %d",
			x.id, x.m.id, e.Revision.Main, x.next)
		return
	}
	if e.Revision.Main > x.next {
		x.passed(e.Revision.Main - 1)
		x.next, x.part = e.Revision.Main, 0
	}
	due := x.due()
	if x.part >= len(due) || due[x.part] != changedBy(e) {
		w.fail("watcher %d at member %s: received %+v as change %d of revision %d, whose changes "+
			"are %v",
			x.id, x.m.id, changedBy(e), x.part, x.next, due)
	}
	x.part++
}

// passed checks that the watcher has received every change up to revision.
func (x *watcher) passed(revision int64) {
	w := x.w
	// A client resumes after the revision, so a lower one would make it receive events twice, or
	// from before its start revision.
	if revision < x.next-1 || revision > w.invariants.lastRevision {
		w.fail("watcher %d at member %s: received progress up to revision %d while expecting %d; "+
			"the latest revision is %d", x.id,
			x.m.id, revision, x.next, w.invariants.lastRevision)
		return
	}
	for ; x.next <= revision; x.next++ {
		if left := len(x.due()) - x.part; left > 0 {
			w.fail("watcher %d at member %s: received progress up to revision %d, but missed %d "+
				"changes of revision %d", x.id, x.m.id, revision, left, x.next)
			return
		}
		x.part = 0
	}
}

// checkWatchers verifies that every watcher catches up once the load has ended.
func (w *world) checkWatchers() {
	for _, x := range w.watchers {
		end := w.now + healTime
		if !w.runWhile(end, func() bool { return x.next <= w.invariants.lastChange }) &&
			w.err == nil {
			w.fail("watcher %d only reached revision %d within %v of healing; the latest change "+
				"is at revision %d", x.id, x.next-1, healTime, w.invariants.lastChange)
		}
	}
}
