package driver

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// dispatch executes the effects of a step. Work that completes at once produces new events, which
// it steps too.
func (l *Loop) dispatch(fx core.Effects) error {
	if l.cfg.Observer != nil {
		observed := fx // passing &fx would allocate it in every step, also without an observer
		l.cfg.Observer.Stepped(l.core.Status(), &observed)
	}
	if err := l.trackLog(&fx); err != nil {
		return err
	}
	l.observeAppends(fx.Appends)
	justElected := l.Leadership().Role == core.Candidate && l.core.Status().Role == core.Leader
	if justElected {
		// A transfer completes when a peer hears from the new leader. The caller of the transfer
		// may query this member next, so the new role is published before any message is sent.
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
		if err := l.dispatchAppend(a); err != nil {
			return err
		}
	}
	for _, a := range fx.Applies {
		if err := l.dispatchApply(a); err != nil {
			return err
		}
	}
	for _, r := range fx.Reads {
		if err := l.queue.confirm(r.ID, r.Index); err != nil {
			return err
		}
	}
	for _, r := range fx.Indexes {
		if err := l.indexQueue.confirm(r.ID, r.Index); err != nil {
			return err
		}
	}
	if len(l.events) > 0 {
		return l.step()
	}
	return nil
}

// dispatchAppend queues an append for the log writer, or completes it if it needs no write.
func (l *Loop) dispatchAppend(a core.Append) error {
	isNotice := l.noticeAcks.observe(a.Entries(), l.core.Status().Committed)
	// Even an append that writes nothing must wait for the earlier ones, because its messages may
	// acknowledge their entries.
	if l.pendingAppends > 0 || !l.writer.WritesNothing(a) {
		l.pendingAppends++
		l.Appends.put(a)
		return nil
	}
	done, remote, err := l.writer.Write([]core.Append{a})
	if err != nil {
		return err
	}
	if isNotice {
		remote = slices.DeleteFunc(remote, l.noticeAcks.isRepeat)
	}
	l.send(remote)
	if len(done.Messages) > 0 {
		l.events = append(l.events, done)
	}
	return nil
}

// dispatchApply applies committed entries inline, or queues them for the applier.
func (l *Loop) dispatchApply(a core.Apply) error {
	// For small entries, the handoff to the applier would take longer than the work itself. They
	// must not overtake entries that the applier still has (invariant R10).
	if l.pendingApplies == 0 && isSmall(a) {
		l.stall.inlineSince.Store(l.uptime())
		out, applied, err := l.applier.ApplyQuick(a)
		l.stall.inlineSince.Store(0)
		if err != nil && !l.survives(err) {
			return err
		}
		if applied {
			l.events = append(l.events, out.Applied)
			return l.reportOutcome(out)
		}
		// The state machine has declined the entries, or has failed. In the second case, the
		// applier holds them until a repair.
	}
	l.pendingApplies++
	l.Applies.put(a)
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
		held := l.holdNotice(to, msg)
		if !held {
			l.outgoing.add(to, msg)
		}
	}
	l.outgoing.flush(l.cfg.Env)
}

// smallApplyBytes limits the entries that the loop applies inline. A longer apply would delay
// heartbeats. isOneSmall uses the same limit.
const smallApplyBytes = 4 << 10

// isSmall reports whether a is small enough to apply inline and contains no configuration change.
// Only Applier.Applied reports such a change to its caller.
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
