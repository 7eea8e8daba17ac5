package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// recording is the state of the run being written.
type recording struct {
	*Recorder
	writer
	end end
	// stored is the end object as last seen in the store, or nil before the first write. pending is
	// a later version whose write failed but may have taken effect.
	stored, pending []byte
	endedAt         time.Time // time of the last successful write of the end object
	// storedProof is the proof that the next run may find in the store. The Raft log must keep that
	// entry, or this member could not continue the history.
	storedProof proof
	// rekey is set while the base snapshot is not encrypted with the current key.
	rekey bool

	// base is the history's latest base snapshot, or zero. logged is the number of log bytes
	// written since then. While a snapshot is being uploaded, owed holds the earlier value of
	// logged, which is added back if the upload fails.
	base   Base
	logged int64
	owed   int64
	// sending delivers the result of the base snapshot being uploaded. It is nil if there is none.
	sending chan baseResult
	triedAt time.Time // start of the last base snapshot attempt
	failed  int       // consecutive failed base snapshots
	before  *Catalog  // the catalog at the start of the run; nil once cleaned up

	// background runs the integrity check, retention and the removal of merged logs. Its
	// context is canceled when the run ends, with errOver as the cause if the check ends it.
	background sync.WaitGroup
	running    context.Context
	stop       context.CancelCauseFunc
	pruneDue   chan struct{}

	// stepBytes is the size of the Raft entries that the last call to step uploaded, and steppedAt
	// is the time of the last call to pause. From these, pause estimates the write rate.
	stepBytes int64
	steppedAt time.Time
}

// baseResult is the result of uploading a base snapshot.
type baseResult struct {
	base Base
	err  error
}

// recordRun claims a run and writes it until ctx is done or the run ends.
func (r *Recorder) recordRun(ctx context.Context) error {
	if err := r.cfg.CheckStore(); err != nil {
		return err
	}
	c, err := load(ctx, r.cfg.Store)
	if err != nil {
		return err
	}
	w, err := r.begin(ctx, c)
	if err != nil {
		return err
	}
	if err := w.start(ctx); err != nil {
		return err
	}
	r.started.Store(w.run)
	w.running, w.stop = context.WithCancelCause(ctx)
	defer w.finish()
	w.background.Go(func() { runRemover(w.running, w.to, w.merged) })
	w.background.Go(func() { w.runPruner(w.running) })
	w.background.Go(func() { w.stop(w.runChecker(w.running, checkInterval(c))) })
	for {
		if w.running.Err() != nil {
			return context.Cause(w.running)
		}
		err := w.step(ctx)
		if ctx.Err() != nil {
			return nil
		}
		w.reportProblem(err)
		if errors.Is(err, errOver) {
			return err
		}
		pause := w.pause()
		if err != nil {
			pause = max(r.cfg.Interval, maxRetryDelay/4)
		}
		w.sleep(ctx, pause)
	}
}

// targetStepBytes is how much a step should write under heavy load. It fits in one log object, and
// the member still has that much in memory.
const targetStepBytes = logBytes * 3 / 4

// pause returns the delay before the next step. It shrinks as the write rate grows.
func (w *recording) pause() time.Duration {
	now := time.Now()
	passed := now.Sub(w.steppedAt)
	w.steppedAt = now
	if w.stepBytes == 0 || passed > 2*w.cfg.Interval {
		return w.cfg.Interval
	}
	until := time.Duration(float64(passed) * targetStepBytes / float64(w.stepBytes))
	return min(max(until, w.cfg.Interval/8), w.cfg.Interval)
}

// sleep waits until the next step is due, or runs a step immediately for Flush.
func (w *recording) sleep(ctx context.Context, pause time.Duration) {
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
	case <-w.running.Done():
	case done := <-w.flush:
		// nothing is restorable without the first snapshot
		if w.base.Index == 0 && w.sending != nil {
			w.sending <- <-w.sending
		}
		w.endedAt = time.Time{} // force a write of the end object
		w.reportProblem(w.step(ctx))
		close(done)
	}
}

// errOver ends a run. Recording continues in a new one.
var errOver = errors.New("archive run ended")

// begin claims the next run. The run continues the newest history if that belongs to this group and
// the Raft log still has the next entry. Otherwise it starts a new history with a base snapshot.
func (r *Recorder) begin(ctx context.Context, c *Catalog) (*recording, error) {
	if _, err := r.cfg.Source.Read(ctx); err != nil {
		return nil, err
	}
	r.awaitProof(ctx)
	w := &recording{
		Recorder: r, before: c, pruneDue: make(chan struct{}, 1),
		writer: writer{
			to: r.cfg.Store, budget: r.cfg.Budget, merged: make(chan []name, maxPendingMerges),
		},
	}
	now := r.sample()
	if err := cmp.Or(r.checkLocked(c), r.checkFence(c, now)); err != nil {
		r.keepLog(now.Index, r.findProof(now.Index))
		return nil, err
	}
	who := claim{
		Group: r.cfg.Group, Writer: r.cfg.Writer, First: uint64(now.Index) + 1, Began: now,
	}
	if r.cfg.Signs != nil {
		who.Signs = r.cfg.Signs()
	}
	w.end.Mark, w.end.Proof = now, r.findProof(now.Index)
	h, err := r.continuable(ctx, c)
	if err != nil {
		return nil, err
	}
	if h != nil {
		who.Continues, who.First = h.lastRun(), uint64(h.Until.Index)+1
		w.end.Mark, w.end.Proof = h.Until, r.findProof(h.Until.Index)
		w.inheritBase(h)
	} else if err := r.prepareNewHistory(ctx, c, w.end); err != nil {
		return nil, err
	}
	if err := w.checkBase(ctx, c, h); err != nil {
		return nil, err
	}
	who.Replaces = r.isRepairing()
	w.run, w.end.Claim = c.lastRun()+1, &who
	w.next, w.marked = w.end.Index+1, w.end.Mark
	n := name{kind: kindClaim, run: w.run}
	if err := r.cfg.Store.Create(ctx, n.String(), encodeJSON(n, who)); err != nil {
		if !errors.Is(err, ErrExists) { // the store may be full; try to free space
			err = errors.Join(err, c.cleanUp(ctx, r.cfg.Store))
		}
		return nil, fmt.Errorf("claim archive run: %w", err)
	}
	r.own, r.claimed = w.run, true
	r.change(func(s *Status) { s.Base, s.HasRead = w.base.Mark, true })
	w.storedProof = w.end.Proof
	if h != nil { // until this run has an end object
		w.storedProof = h.ends[who.Continues].Proof
	}
	r.setArchived(w.end.Mark, w.storedProof)
	r.cfg.Logger.Info("archiving started", "archive", r.cfg.Store.String(), "run", w.run,
		"continues", who.Continues, "from-index", who.First)
	return w, nil
}

// prepareNewHistory checks that this group may start a new history. Either way the retained Raft
// log is of no use, so it is released. The exception is an empty archive, which may be a missing
// mount whose history can be continued when it returns.
func (r *Recorder) prepareNewHistory(ctx context.Context, c *Catalog, now end) error {
	r.change(func(s *Status) { s.HasRead = true })
	if len(c.Histories) == 0 || c.endsLocked() {
		return nil
	}
	if fence := c.fenceAfter(c.Histories[len(c.Histories)-1]); fence != 0 && now.Label >= fence {
		r.keepLog(now.Index, now.Proof)
		return nil // an operator has chosen this group as the successor
	}
	if err := r.checkAhead(ctx, c.Histories[len(c.Histories)-1], now.Mark); err != nil {
		return err
	}
	r.keepLog(now.Index, now.Proof)
	if err := r.checkSuccession(c, now.Mark); err != nil {
		return err
	}
	r.noteGap(c.newest(), now.Mark)
	if r.mayReclaim(c, now.Mark) {
		r.cfg.Logger.Warn("taking the archive back from a cluster that was restored "+
			"without a fence", "archive", r.cfg.Store.String(), "group", c.newest().Group)
	} else if err := r.checkAbandoned(ctx, c); err != nil {
		return err
	}
	if h := c.Histories[len(c.Histories)-1]; len(h.Bases) > 0 {
		r.cfg.Logger.Warn("starting a new archive history with a base snapshot; states since the "+
			"end of the previous history cannot be restored", "archive", r.cfg.Store.String(),
			"until", formatTime(h.Until.Time),
			"until-index", h.Until.Index, "from-index", now.Index)
	}
	return nil
}

// noteGap records whether this group has states after h that cannot be archived. h may be nil.
func (r *Recorder) noteGap(h *History, now Mark) {
	if h != nil && r.isOwn(h.Group, h.signs) && now.Label > h.Until.Label &&
		!r.hasJumped(h, now.Label) {
		r.change(func(s *Status) { s.Base, s.GapAfter, s.GapFound = Mark{}, h.Until, now.Time })
	}
}

// inheritBase initializes the base snapshot schedule from the history being continued.
func (w *recording) inheritBase(h *History) {
	if n := len(h.Bases); n > 0 {
		w.base = h.Bases[n-1]
	}
	for _, l := range h.Logs {
		if l.First > w.base.Index {
			w.logged += l.SizeBytes
		}
	}
}

// errUnconditional is returned for a store that overwrites an object in Create.
var errUnconditional = fmt.Errorf("the store ignores conditional writes (If-None-Match), so two "+
	"members could write the archive at once: use a store that supports conditional writes, and "+
	"restart the members: %w", errors.ErrUnsupported)

// checkCreate verifies that the store refuses to create the claim a second time. Some
// stores accept the condition and ignore it.
func (w *recording) checkCreate(ctx context.Context) error {
	err := w.createClaim(ctx)
	if errors.Is(err, ErrExists) {
		return nil
	}
	if err == nil {
		_ = w.to.Remove(ctx, name{kind: kindClaim, run: w.run}.String()) // the run never starts
		err = errUnconditional
	}
	return fmt.Errorf("%s: %w", w.to, err)
}

func (w *recording) createClaim(ctx context.Context) error {
	n := name{kind: kindClaim, run: w.run}
	return w.to.Create(ctx, n.String(), encodeJSON(n, w.end.Claim))
}

// continuable returns the newest history if this member can continue it, or nil.
func (r *Recorder) continuable(ctx context.Context, c *Catalog) (*History, error) {
	if len(c.Histories) == 0 || c.endsLocked() {
		return nil, nil
	}
	h := c.Histories[len(c.Histories)-1]
	if fits, err := r.matchesLog(ctx, h); err != nil || !fits {
		return nil, err
	}
	return h, nil
}

// matchesLog reports whether h agrees with this member's Raft log and the log still has the entry
// that follows h. Comparing index and term is not enough, because a restored group reuses them.
// Neither is comparing the first entries, which are identical in groups that were bootstrapped
// alike.
func (r *Recorder) matchesLog(ctx context.Context, h *History) (bool, error) {
	applied, label := r.cfg.Source.Applied()
	e, found := h.ends[h.lastRun()]
	if !found || !r.isOwn(h.Group, h.signs) || h.Until.Index > applied {
		return false, nil
	}
	if r.lacks(e.Proof, applied) || r.hasJumped(h, label) {
		return false, nil
	}
	if h.Until.Index < applied {
		if _, err := r.cfg.Source.Committed(h.Until.Index+1, 1); err != nil {
			return false, nil //nolint:nilerr // the entry was compacted
		}
	}
	// The end object is up to endInterval older than the logs, so a member that has just joined may
	// never have had its proof. The last log object then has to provide one.
	proven := e.Proof.Index != 0 && r.has(e.Proof)
	for _, l := range slices.Backward(h.Logs) {
		if l.To != h.Until.Index {
			continue
		}
		data, err := r.cfg.Store.Read(ctx, l.name().String())
		if isLost(err) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		s, err := l.open(data)
		if err != nil {
			return false, nil //nolint:nilerr // Verify reports it; start a new history
		}
		archived := s.entries[:l.To-l.First+1]
		last := archived[len(archived)-1]
		return r.has(proofOf(last)) && (proven || r.hasLastProposal(archived)), nil
	}
	return proven, nil
}

// hasLastProposal reports whether this member's Raft log contains the last entry that has data.
// Empty entries are identical in every cluster, so they prove nothing.
func (r *Recorder) hasLastProposal(entries []*raftpb.Entry) bool {
	for _, e := range slices.Backward(entries) {
		if len(e.GetData()) > 0 {
			return r.has(proofOf(e))
		}
	}
	return false
}

// start tests the store and writes the objects without which the run does not count. Failed
// requests are retried within the run, so that they do not leave a trail of claims.
func (w *recording) start(ctx context.Context) error {
	steps := []func(context.Context) error{w.checkCreate, w.writeOwner, w.writeEnd}
	for len(steps) > 0 {
		err := steps[0](ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errOver) || errors.Is(err, errUnconditional):
			return err
		case err != nil:
			w.reportProblem(err)
			wait.For(ctx, maxRetryDelay/4)
		default:
			steps = steps[1:]
		}
	}
	w.reportProblem(nil)
	return nil
}

// step uploads all newly applied entries, and starts a base snapshot or rewrites the end object if
// due.
func (w *recording) step(ctx context.Context) error {
	now := w.sample()
	// In an idle group, checkEnd ends the run.
	if w.next <= now.Index || w.due(now) || w.isMergeOverdue() {
		if err := w.checkLocation(ctx); err != nil {
			return err
		}
	}
	w.sendBase(ctx, now)
	if err := w.mergeIfOverdue(ctx); err != nil {
		return err
	}
	wrote := false
	w.stepBytes = 0
	for w.next <= now.Index && ctx.Err() == nil {
		entries, err := w.cfg.Source.Committed(w.next, logBytes)
		if err != nil {
			return fmt.Errorf("%w: entry %d is no longer in the Raft log: %w", errOver, w.next,
				err)
		}
		if len(entries) == 0 {
			return nil // Applied can be briefly ahead of Committed
		}
		entries = upTo(entries, now.Index)
		if err := w.write(ctx, entries, w.marks(now)); err != nil {
			return err
		}
		wrote = true
		w.change(func(*Status) { w.uploadedAt = time.Now() })
		for _, e := range entries {
			w.stepBytes += int64(len(e.GetData()))
			if w.logged += int64(len(e.GetData())); len(e.GetData()) > 0 {
				w.end.Proof = proof{Index: e.GetIndex()}
			}
		}
		if i := w.end.Proof.Index; i >= entries[0].GetIndex() {
			w.end.Proof = proofOf(entries[i-entries[0].GetIndex()])
		}
		w.setArchived(w.marked, w.storedProof)
	}
	if wrote && time.Since(w.endedAt) < endInterval {
		return nil
	}
	if w.end.Index+1 == w.next && time.Since(w.endedAt) < endInterval {
		return nil // the end object is up to date
	}
	if w.end.Mark = w.marked; w.next > now.Index { // fully caught up
		w.end.Time = now.Time
	}
	return w.writeEnd(ctx)
}

// checkLocation precedes uploads. A mount can replace a directory with another archive, in which
// this run's objects would look like the remains of a loss. A bucket is spared the extra request.
func (w *recording) checkLocation(ctx context.Context) error {
	if err := w.cfg.CheckStore(); err != nil {
		return fmt.Errorf("%w: %w", errOver, err) // another archive may take this one's place
	}
	if _, isDir := localDir(w.to); !isDir {
		return nil
	}
	return w.checkEnd(ctx, name{kind: kindEnd, run: w.run})
}

// marks returns the marks from entry w.next on, up to the first one at or beyond now.
func (w *recording) marks(now Mark) []Mark {
	marks := w.queue.after(w.next - 1)
	for i, m := range marks {
		if m.Index >= now.Index {
			return marks[:i+1]
		}
	}
	return append(marks, now)
}

func upTo(entries []*raftpb.Entry, last group.Index) []*raftpb.Entry {
	first := group.Index(entries[0].GetIndex())
	return entries[:min(uint64(len(entries)), uint64(last+1-first))]
}

// writeEnd records the run's progress. It returns errOver if another writer has claimed a newer
// run.
func (w *recording) writeEnd(ctx context.Context) error {
	newest, err := newestRun(ctx, w.cfg.Store, w.run)
	if err != nil {
		return err
	}
	if newest > w.run {
		return fmt.Errorf("%w: superseded by run %d", errOver, newest)
	}
	n := name{kind: kindEnd, run: w.run}
	if err := w.checkEnd(ctx, n); err != nil {
		return err
	}
	w.end.Base = w.base.Mark
	if w.cfg.Signs != nil {
		w.end.Signs = w.cfg.Signs()
	}
	w.pending = encodeJSON(n, w.end)
	if err := put(ctx, w.cfg.Store, n, w.pending); err != nil {
		return err
	}
	w.stored, w.pending, w.endedAt = w.pending, nil, time.Now()
	w.storedProof = w.end.Proof
	w.keepLog(w.end.Index, w.storedProof)
	w.change(func(s *Status) { s.Archived.Time = w.end.Time })
	return nil
}

// checkEnd verifies that the stored end object is the one this run wrote. It is not if the archive
// was emptied or replaced, for example when a lost network mount exposes the directory beneath it.
func (w *recording) checkEnd(ctx context.Context, n name) error {
	if w.stored == nil {
		return nil
	}
	data, err := w.cfg.Store.Read(ctx, n.String())
	switch {
	case err != nil && !isLost(err):
		return err
	case err == nil && bytes.Equal(data, w.stored):
		return nil
	case err == nil && w.pending != nil && bytes.Equal(data, w.pending):
		w.stored = w.pending
		return nil
	}
	w.invalidateBase() // until the next run has checked it
	return fmt.Errorf("%w: the archive was emptied or replaced", errOver)
}

// sendBase collects the result of a finished base snapshot and starts the next one if it is due.
func (w *recording) sendBase(ctx context.Context, now Mark) {
	select {
	case done := <-w.sending:
		w.sending = nil
		w.noteBase(done)
	default:
	}
	due := w.due(now)
	if !due && w.before == nil || w.sending != nil {
		return
	}
	out, before, after := make(chan baseResult, 1), w.before, w.base.Index != 0
	w.sending, w.before = out, nil
	if !due {
		go func() {
			w.cleanUp(ctx, before)
			out <- baseResult{}
		}()
		return
	}
	w.owed, w.logged, w.triedAt = w.logged, 0, time.Now()
	go w.runBase(ctx, out, before, after)
}

// due reports whether a base snapshot is due.
func (w *recording) due(now Mark) bool {
	if now.Index == 0 {
		return false // there is no state yet, and index 0 stands for "no base snapshot"
	}
	if time.Since(w.triedAt) < min(maxRetryDelay<<min(w.failed, 10), maxBaseRetryDelay) {
		return false
	}
	// The last snapshot may have been taken by a member whose clock was ahead.
	passed := now.Time.Sub(w.base.Time).Abs()
	return w.base.Index == 0 || w.rekey || w.logged > max(w.cfg.BaseLogBytes, w.base.SizeBytes) ||
		passed > w.cfg.BaseInterval && now.Index > w.base.Index ||
		uint64(w.base.Index) < w.minBase.Load()
}

// noteBase records the result of a base snapshot upload.
func (w *recording) noteBase(done baseResult) {
	if done.err != nil {
		w.failed++
		w.logged += w.owed
		w.cfg.Logger.Warn("failed to write a base snapshot to the archive; retrying",
			"error", done.err)
		w.change(func(*Status) {
			w.baseProblem = fmt.Sprintf("failed to write a base snapshot: %v", done.err)
		})
		return
	}
	if done.base.Index == 0 {
		return // only a cleanup ran
	}
	w.base, w.failed, w.rekey = done.base, 0, false
	if w.end.Claim.Replaces && w.end.Repaired == 0 {
		w.end.Repaired = done.base.Index
	}
	w.end.Bases = append(w.end.Bases, uint64(done.base.Index))
	w.endedAt = time.Time{} // force a write of the end object
	w.change(func(s *Status) { s.Base, w.baseProblem, w.lost = done.base.Mark, "", nil })
	w.cfg.Logger.Info("wrote a base snapshot to the archive", "index", done.base.Index,
		"size-bytes", done.base.SizeBytes)
}

// cleanUp removes the remains of incomplete base snapshots. If c is nil, it loads the catalog.
func (w *recording) cleanUp(ctx context.Context, c *Catalog) {
	var err error
	if c == nil {
		c, err = Load(ctx, w.cfg.Store)
	}
	if err == nil {
		err = c.cleanUp(ctx, w.cfg.Store)
	}
	if err != nil && ctx.Err() == nil {
		w.cfg.Logger.Warn("failed to remove incomplete base snapshots from the archive", "error",
			err)
	}
}

// waitArchived blocks until the run's logs include index. It fails if they stop growing, because
// the base snapshot that is waiting may be using the space that they need.
func (w *recording) waitArchived(ctx context.Context, index group.Index) error {
	last, moved := group.Index(0), time.Now()
	for {
		now := w.Status().Archived.Index
		if now >= index {
			return nil
		}
		if now != last {
			last, moved = now, time.Now()
		}
		if time.Since(moved) > takeoverDelay {
			return fmt.Errorf("failed to archive the log up to entry %d: no progress for %v", index,
				takeoverDelay)
		}
		select {
		case <-time.After(w.cfg.Interval / 4):
		case <-w.running.Done():
			return errOver
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runBase removes unfinished base snapshots, writes a new one, and schedules retention.
func (w *recording) runBase(ctx context.Context, out chan<- baseResult, before *Catalog,
	after bool) {
	w.cleanUp(ctx, before)
	base, err := w.writeState(ctx, after)
	select {
	case w.pruneDue <- struct{}{}:
	default:
	}
	out <- baseResult{base, err}
}

// runPruner applies the retention policy after each base snapshot, until ctx is canceled. It
// runs in its own goroutine, so that slow deletes do not delay the next base snapshot.
func (w *recording) runPruner(ctx context.Context) {
	for w.cfg.Retention != nil {
		_ = w.publishRetention(ctx) // it logs a failure
		select {
		case <-ctx.Done():
			return
		case <-w.pruneDue:
		}
		keep, err := w.Retention(ctx)
		if err == nil {
			_, err = keep.prune(ctx, w.to, false, recordedAges(w.cfg.BaseInterval*3/2))
		}
		if err != nil && ctx.Err() == nil {
			w.cfg.Logger.Warn("failed to remove expired objects from the archive", "error", err)
		}
	}
}

// writeState uploads the current state as a base snapshot. If it follows an earlier snapshot (after
// is true), it is not completed until the logs up to its index are archived. Otherwise a successor
// could continue from the snapshot and leave a gap in the log.
func (w *recording) writeState(ctx context.Context, after bool) (Base, error) {
	view, label, err := w.cfg.Source.View()
	if err != nil {
		return Base{}, err
	}
	at := Mark{Index: view.Position().Index, Label: label, Time: rounded(w.now())}
	closed := false
	complete := func() error {
		closed = true // close early: the wait may be long, and an open view pins disk space
		if err := view.Close(); err != nil || !after {
			return err
		}
		return w.waitArchived(ctx, at.Index)
	}
	base, err := writeBase(ctx, w.cfg.Store, w.budget, w.run, at, view, complete)
	if !closed {
		err = errors.Join(err, view.Close())
	}
	return base, err
}

// finish ends the run and waits for its goroutines.
func (w *recording) finish() {
	w.stop(errOver)
	w.forget()
	if w.sending != nil {
		<-w.sending
	}
	w.background.Wait()
}
