package migration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// queuedJob is a job for runApplier. from holds the database of a snapshot.
type queuedJob struct {
	job
	from *etcddir.Directory
}

// loop is the state of the goroutine run.
type loop struct {
	*Follower
	core      *followerCore
	jobs      []queuedJob // bounded by maxApplyBytes
	apply     chan queuedJob
	results   chan jobResult
	preparing bool // prepare has been started
}

// run drives the core until the member stops, and then releases everything.
func (m *Follower) run(c *followerCore, v2 etcddir.V2Data) {
	l := &loop{Follower: m, core: c, apply: make(chan queuedJob), results: make(chan jobResult)}
	m.running.Go(func() { m.runApplier(v2, l.apply, l.results) })
	next, applied := m.wal.LastSnapshot().Index+1, uint64(c.applied.Index)
	m.running.Go(func() { m.runCheckpoints(next, applied) })
	err := l.serve()
	m.endReplay()
	m.cancel(err)
	m.leaving.Store(errors.Is(err, ErrCutOver))
	if m.cfg.Native != nil { // so that a peer that cuts over first waits for this member
		m.cfg.Native.Close()
	}
	stopped := c.status()
	stopped.Leader, stopped.Role, stopped.FailingOver = 0, core.Follower, m.leaving.Load()
	m.publish(stopped)
	m.running.Wait()
	for _, j := range l.jobs {
		if j.from != nil {
			_ = j.from.Close() // read-only
		}
	}
	// The transport stays open during the cutover if it can, so that it delivers the notice.
	if !m.receiving.TryLock() {
		m.transport.Close()
		m.receiving.Lock()
	}
	if m.leaving.Load() {
		err = m.cutOver(c)
	} else if m.prepared != nil {
		_ = m.prepared.Discard() // the next start deletes what remains
	}
	m.receiving.Unlock()
	m.transport.Close()
	if closing := m.wal.Close(); errors.Is(err, replica.ErrStopped) {
		err = errors.Join(closing, m.cfg.Store.Flush()) // shortens the next start
	}
	switch m.err = err; {
	case errors.Is(err, replica.ErrRemoved):
		m.cfg.Target.Logger.Info("stopping Raft member", "error", err)
	case err != nil && !errors.Is(err, ErrCutOver):
		m.cfg.Target.Logger.Error("stopped following the etcd cluster", "error", err)
	}
	m.requests.moveTo(c, m.stopCause())
	c.stop(m.stopCause())
	close(m.done)
}

// serve returns the reason why the member must stop.
func (l *loop) serve() (err error) {
	defer recoverRaft(&err)
	ticker := time.Tick(l.cfg.TickInterval)
	l.probeAll()
	for c := l.core; ; {
		if err := l.drain(); err != nil {
			return err
		}
		if c.cutover.due(c) {
			return ErrCutOver
		}
		var apply chan<- queuedJob
		var next queuedJob
		if len(l.jobs) > 0 {
			apply, next = l.apply, l.jobs[0]
		}
		select {
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		case <-ticker:
			c.tick()
			if c.leader() == 0 || c.ticks%c.fraction(2) == 0 {
				l.probeAll()
			}
			if !l.preparing && c.cutover.isNear(c) {
				l.preparing = true
				l.running.Go(l.prepare)
			}
		case f := <-l.events:
			f(c)
			for range len(l.events) { // so that one sync covers all their entries
				(<-l.events)(c)
			}
		case <-l.requests.wake:
			l.requests.moveTo(c, nil)
		case apply <- next:
			l.jobs[0], l.jobs = queuedJob{}, l.jobs[1:]
		case r := <-l.results:
			if err := l.jobDone(r); err != nil {
				return err
			}
		}
	}
}

// drain performs the work that the core requires.
func (l *loop) drain() error {
	c := l.core
	for out := c.ready(); out != nil; out = c.ready() {
		var from *etcddir.Directory
		var err error
		if out.snapshot != nil {
			if from, err = l.installSnapshot(out); err != nil {
				return err
			}
		}
		for _, j := range out.jobs {
			l.jobs, from = append(l.jobs, queuedJob{j, from}), nil // the snapshot is the first job
		}
		if out.hard != nil || len(out.entries) > 0 {
			if err := l.wal.Append(out.hard, out.entries, out.sync); err != nil {
				return fmt.Errorf("%w: %w", replica.ErrBroken, err)
			}
		}
		l.transport.Send(out.messages)
		for _, m := range out.messages {
			if m.GetType() == raftpb.MsgSnap {
				l.running.Go(func() { l.sendSnapshot(m) })
			}
		}
		c.advance(out)
	}
	status := c.status()
	l.publish(status)
	if status.Leader != 0 && c.silence() == 0 {
		l.contact.Store(time.Now().UnixNano())
	}
	if c.applied.Index >= l.restart.committed {
		l.endReplay()
	}
	if status.CommittedInTerm && !l.isReady() {
		close(l.ready)
		l.updatePeers()
	}
	return nil
}

func (l *loop) jobDone(r jobResult) error {
	l.core.cutover.blocked = l.v2Err.Load() != nil
	if len(r.changes) == 0 && r.job.snapshot == 0 {
		return l.core.jobDone(r)
	}
	l.updatePeers()
	if err := l.core.jobDone(r); err != nil {
		return err
	}
	if l.cfg.Store.MemberTable().Removed(l.cfg.ID) {
		return replica.ErrRemoved
	}
	return nil
}

// publish makes a status visible. Only run calls it.
func (m *Follower) publish(s core.Status) {
	old := m.status.Load()
	if s == old.Status {
		return
	}
	if s.Leader == old.Leader && s.Term == old.Term && s.Role == old.Role {
		m.status.Store(&statusChange{s, old.next})
		return
	}
	m.status.Store(&statusChange{s, make(chan struct{})})
	close(old.next)
	switch {
	case s.Leader == m.cfg.ID:
		m.cfg.Target.Logger.Info("leading the etcd cluster as a caretaker until an etcd member "+
			"can lead or the cutover begins", "term", uint64(s.Term))
	case s.Leader != 0:
		m.cfg.Target.Logger.Info("following a leader over etcd's protocol",
			"leader", s.Leader.String(), "term", uint64(s.Term))
	}
}

func (m *Follower) isReady() bool {
	return wait.IsClosed(m.ready)
}

// runApplier executes jobs until the member stops.
func (m *Follower) runApplier(v2 etcddir.V2Data, jobs <-chan queuedJob, results chan<- jobResult) {
	a := &applier{store: m.cfg.Store, self: m.cfg.ID, rules: m.rules, v2: v2}
	for {
		var j queuedJob
		select {
		case j = <-jobs:
		case <-m.ctx.Done():
			return
		}
		r, err := m.execute(a, j)
		if err != nil {
			m.cancel(err)
			return
		}
		m.noteApplied(j.entries)
		select {
		case results <- r:
		case <-m.ctx.Done():
			return
		}
	}
}

func (m *Follower) execute(a *applier, j queuedJob) (r jobResult, err error) {
	m.applying.Lock()
	defer m.applying.Unlock()
	if j.from != nil {
		a.resolver = nil // it has cached the alarms
		a.v2, err = j.from.V2Data(j.from.Index)
		if err := errors.Join(err, m.loadSnapshot(j.from)); err != nil {
			return r, err
		}
	}
	changesV2 := j.from != nil
	for _, e := range j.entries {
		changesV2 = a.v2.Apply(e) || changesV2
	}
	if changesV2 {
		m.recordV2Data(a.v2)
	}
	return a.apply(j.job)
}

// receiver implements etcdpeer.Receiver.
type receiver struct{ *Follower }

func (r receiver) Receive(ctx context.Context, m *raftpb.Message) error {
	return r.post(ctx, func(c *followerCore) { c.receive(m) })
}

func (r receiver) ReceiveSnapshot(ctx context.Context, m *raftpb.Message, db io.Reader) error {
	if err := r.receiveSnapshot(m, db); err != nil {
		return err
	}
	return r.Receive(ctx, m)
}

func (r receiver) Unreachable(id uint64) {
	_ = r.post(r.ctx, func(c *followerCore) { c.node.ReportUnreachable(id) })
}

func (r receiver) Disconnected(id uint64) {
	_ = r.post(r.ctx, func(c *followerCore) { c.disconnected(group.MemberID(id)) })
}

func (r receiver) Removed() { r.cancel(replica.ErrRemoved) }
