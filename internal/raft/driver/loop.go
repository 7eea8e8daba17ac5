package driver

import (
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Loop is the state of a member's event loop. Its methods must be called from one goroutine.
type Loop struct {
	*Member
	queue        readQueue
	indexQueue   readQueue // for Member.indexReads
	writing      int       // appends queued for the log writer and not yet completed
	stalledTicks int       // ticks for which the log writer has completed no pending append
	applying     int       // applies queued for the applier and not yet completed
	removedTicks int       // ticks since this member learned of its removal
	settle       func()    // called when the incoming snapshot is installed; may be nil
	isReady      bool      // ready has been closed
	suspended    bool      // the Core has received core.Suspend
	repair       *repair   // waits for the log; may be nil
	items        []Item
	events       []core.Event
	outgoing     outbox
	notices      commitNotices
	catchUp      catchUp
	histories    historyState

	// idleIndex is the applied index at the previous tick, and savedIndex is the last one that
	// tickIdle has saved.
	idleIndex, savedIndex group.Index

	// stuckSince and stuckFrom are the uptime and the tick from which publishStall counts.
	// stuckSince is 0 while the state machine makes progress.
	stuckSince   int64
	stuckFrom    int
	nextHandover int // the earliest tick at which tickApply transfers leadership

	outageIndex group.Index // commit index at the previous tick
	outageTicks int         // ticks for which the applier has had no entries

	batching      window
	readBatching  window
	indexBatching window
	floor         latencyFloor
	forwarded     []*raftpb.Message // proposals from followers, withheld with the local batch
}

// NewLoop returns the Loop for m. Call it only once.
func (m *Member) NewLoop() *Loop {
	return &Loop{Member: m, histories: historyState{atStart: m.history.History().Last()}}
}

// Tick advances the logical clock and runs periodic work. The caller must call RunOnce next. An
// error is fatal to the member.
func (l *Loop) Tick() error {
	l.tickHistory()
	l.events = append(l.events, core.Tick{})
	progress := l.core.Progress()
	l.keepFrom.Store(lowestActive(progress))
	l.sends.observe(progress)
	upTo := l.applier.Position().Index
	if len(progress) > 0 { // leader only
		upTo = min(upTo, lowestMatch(progress))
	}
	if wanted := group.Index(l.unarchived.Load()); wanted != 0 {
		upTo = min(upTo, wanted-1)
	}
	l.cfg.Log.Forget(upTo)
	l.floor.tick()
	l.catchUp.tick(l.core.Status().Committed, l.cfg.Now())
	l.tickDisk()
	l.tickIdle()
	l.tickApply()
	l.tickRepair()
	leaderless := l.Leaderless()
	l.proposals.tick(leaderless)
	waitTicks := l.tickOutage(leaderless)
	l.reads.tick(&l.queue, waitTicks, leaderless)
	l.indexReads.tick(&l.indexQueue, waitTicks, leaderless)
	return l.tickRemoval()
}

// tickOutage enforces Config.OutageTicks on proposals, and returns the current limit for reads. A
// leader on record does not rule out an outage, because a member forgets its leader late.
func (l *Loop) tickOutage(leaderless bool) (readTicks int) {
	committed := l.Leadership().Committed
	l.outageTicks++
	// A commit shows that a quorum exists. A backlog is the applier's delay, and no outage either.
	if committed != l.outageIndex || l.applier.Position().Index < committed {
		l.outageTicks, l.outageIndex = 0, committed
	}
	if l.cfg.OutageTicks <= 0 || l.outageTicks <= l.cfg.OutageTicks {
		return l.cfg.Limits.WaitTicks
	}
	l.proposals.expireLimited(l.cfg.OutageTicks, leaderless)
	return l.cfg.OutageTicks
}

// tickIdle has the commit index saved once nothing has been applied for a tick. Under load, it is
// saved together with entries.
func (l *Loop) tickIdle() {
	applied := l.applier.Position().Index
	if applied == l.idleIndex && applied != l.savedIndex {
		l.savedIndex = applied
		l.idle.Store(true)
		l.Appends.poke()
	}
	l.idleIndex = applied
}

// Alarm sends the delayed commit notifications that are due. It must be called at the time returned
// by the last RunOnce, and the caller must call RunOnce next.
func (l *Loop) Alarm() {
	if !l.notices.due.IsZero() && !l.cfg.Now().Before(l.notices.due) {
		l.releaseNotices()
	}
}

// RunOnce runs one iteration of the event loop. It processes everything in the inbox together, so
// that batches grow with the load, and then starts the next proposal and read batches. It returns
// the time at which to call Alarm, or zero if none is needed. An error is fatal to the member.
func (l *Loop) RunOnce() (alarm time.Time, err error) {
	l.checkSuspended()
	l.items = l.Inbox.take(l.items)
	l.events = l.proposals.appendWithdrawals(l.events) // before any item causes a retransmission
	for _, item := range l.items {
		if err := l.accept(item); err != nil {
			return alarm, err
		}
	}
	if err := l.step(); err != nil {
		return alarm, err
	}
	alarm, err = l.stepCatchUp()
	if err != nil {
		return alarm, err
	}
	fx, stepped, err := l.startBatches()
	if stepped && err == nil {
		err = l.dispatch(fx)
	}
	if err != nil {
		return alarm, err
	}
	l.stepRepair()
	l.observeLatency()
	l.queue.release(l.applier.Position().Index)
	l.publish()
	l.indexQueue.release(math.MaxUint64) // after publish: callers check who the leader is
	l.publishWitness()
	return earliest(alarm, l.notices.due, l.batching.due, l.readBatching.due,
		l.indexBatching.due), nil
}

// startBatches passes the next proposal and read batches to the Core, if any are due.
func (l *Loop) startBatches() (fx core.Effects, stepped bool, err error) {
	l.proposals.copying.Lock()
	defer l.proposals.copying.Unlock()
	l.observeLatency()
	l.startProposal()
	l.startRead()
	l.startIndexRead()
	if len(l.events) == 0 {
		return fx, false, nil
	}
	fx, err = l.stepCore()
	return fx, true, err
}

// earliest returns the earliest nonzero time, or zero if there is none.
func earliest(times ...time.Time) (first time.Time) {
	for _, t := range times {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// Shutdown fails the reads that the loop holds, closes the mailboxes, and reports that the member
// no longer has a leader.
func (l *Loop) Shutdown(cause error) {
	l.publishStopped()
	l.queue.stop(cause)
	l.indexQueue.stop(cause)
	l.settled()
	l.Inbox.close()
	l.Appends.close()
	l.Applies.close()
}

func (l *Loop) accept(item Item) error {
	switch {
	case item.messages != nil:
		l.inboxBytes.Add(-item.bytes)
		return l.receive(item.from, item.messages)
	case item.event != nil:
		if item.written > 0 {
			l.writing, l.stalledTicks = l.writing-item.written, 0
			if l.repair != nil {
				l.repair.writes -= item.written
			}
		}
		if item.synced > 0 {
			l.floor.sync.add(item.synced)
		}
		l.applying -= item.applied
		l.noteInstalled(item.event)
		if lost, ok := item.event.(core.Unreachable); ok {
			l.catchUp.drop(lost.Member)
		}
		if down, ok := item.event.(core.PeerDown); ok {
			l.peers.forget(down.Member)
		}
		l.events = append(l.events, item.event)
	case item.call != nil:
		if err := l.step(); err != nil {
			return err
		}
		l.events = append(l.events, item.call(l.core)...)
	case item.received != nil:
		return l.stepSnapshot(item)
	case item.staged != nil:
		l.repair = item.staged
	case item.repaired != nil:
		l.noteRepaired(item.repaired)
	}
	return nil
}

// step passes the collected events to the Core and dispatches the effects.
func (l *Loop) step() error {
	fx, err := l.stepCore()
	if err != nil {
		return err
	}
	return l.dispatch(fx)
}

func (l *Loop) stepCore() (core.Effects, error) {
	fx, err := l.core.Step(l.events...)
	clear(l.events)
	l.events = l.events[:0]
	return fx, err
}

func (l *Loop) dispatch(fx core.Effects) error {
	if l.cfg.Observer != nil {
		observed := fx // passing &fx would allocate it in every step, also without an observer
		l.cfg.Observer.Stepped(l.core.Status(), &observed)
		fx = observed
	}
	if err := l.trackLog(&fx); err != nil {
		return err
	}
	l.observeAppends(fx.Appends)
	if l.Leadership().Role == core.Candidate && l.core.Status().Role == core.Leader {
		// A transfer completes when a peer hears from the new leader. Its caller may turn to this
		// member next, which must not deny that it leads.
		l.publish()
	}
	// Send first, so that followers work in parallel with the local disk.
	l.send(fx.Messages)
	l.releaseNoticesFor(fx.Applies)
	for _, call := range fx.WitnessCalls {
		l.cfg.Witness.Call(call)
	}
	if len(fx.Messages) > 0 && isOneSmall(fx.Appends) {
		// A single client's latency depends on a follower's sync. Let the senders run before the
		// local sync blocks the thread that they are queued on. Under more load, other threads are
		// awake to run them.
		l.cfg.Env.Yield()
	}
	for _, a := range fx.Appends {
		if l.writing > 0 || !l.writer.WritesNothing(a) {
			l.writing++
			l.Appends.put(a)
			continue
		}
		// Nothing needs writing and no earlier write is pending, so skip the handoff to the log
		// writer.
		done, remote, err := l.writer.Write([]core.Append{a})
		if err != nil {
			return err
		}
		l.send(remote)
		if len(done.Messages) > 0 {
			l.events = append(l.events, done)
		}
	}
	for _, a := range fx.Applies {
		applied := false
		if l.applying == 0 && isSmall(a) {
			// Apply small entries inline. The handoff to the applier would take longer than the
			// work itself.
			l.stall.inlineSince.Store(l.uptime())
			out, quick, err := l.applier.ApplyQuick(a)
			l.stall.inlineSince.Store(0)
			if err != nil && !l.survives(err) {
				return err
			}
			applied = quick
			if applied {
				l.complete(out)
				l.events = append(l.events, out.Applied)
			}
		}
		if !applied {
			l.applying++
			l.Applies.put(a)
		}
	}
	for _, r := range fx.Reads {
		l.queue.confirm(r.ID, r.Index)
	}
	for _, r := range fx.Indexes {
		l.indexQueue.confirm(r.ID, r.Index)
	}
	if len(l.events) > 0 {
		return l.step()
	}
	return nil
}

// observeAppends calls Config.ObserveAppend if this member is the leader.
func (l *Loop) observeAppends(appends []core.Append) {
	if l.cfg.ObserveAppend == nil || len(appends) == 0 || l.core.Status().Role != core.Leader {
		return
	}
	for _, a := range appends {
		l.cfg.ObserveAppend(a.Entries())
	}
}

// send passes messages to the transport, grouped by recipient.
func (l *Loop) send(messages []*raftpb.Message) {
	for _, msg := range messages {
		to := group.MemberID(msg.GetTo())
		if msg.GetType() == raftpb.MsgSnap {
			l.sendSnapshot(to, msg)
			continue
		}
		l.backlog.stamp(msg)
		if l.hold(to, msg) {
			continue
		}
		l.outgoing.add(to, msg)
	}
	l.outgoing.flush(l.cfg.Env)
}

// smallApplyBytes limits the entries that the loop applies inline. A longer apply would delay
// heartbeats.
const smallApplyBytes = 4 << 10

// isSmall reports whether a is small enough to apply inline and contains no configuration change.
func isSmall(a core.Apply) bool {
	size := 0
	for _, e := range a.Entries() {
		size += len(e.GetData())
		if size > smallApplyBytes || e.GetType() != raftpb.EntryNormal {
			return false
		}
	}
	return true
}

// isOneSmall reports whether appends is a single small append, which is typical of a light load.
func isOneSmall(appends []core.Append) bool {
	return len(appends) == 1 && appends[0].EntryBytes() > 0 &&
		appends[0].EntryBytes() <= smallApplyBytes
}

// lowestActive returns the lowest match index among active members, but at least 1. It returns 0 on
// a member that is not the leader.
func lowestActive(progress []core.Progress) uint64 {
	var lowest uint64
	for _, p := range progress {
		if p.Active && (lowest == 0 || uint64(p.Match) < lowest) {
			lowest = max(1, uint64(p.Match))
		}
	}
	return lowest
}

// lowestMatch returns the index up to which all members have replicated the log.
func lowestMatch(progress []core.Progress) group.Index {
	lowest := group.Index(math.MaxUint64)
	for _, p := range progress {
		lowest = min(lowest, p.Match)
	}
	return lowest
}
