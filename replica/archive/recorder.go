package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// Source is the member whose entries are recorded. Its methods must be safe for concurrent use.
type Source interface {
	// Read is a linearizable read barrier. It returns once the member has applied every entry that
	// any member had applied before the call.
	Read(ctx context.Context) (group.Index, error)
	// Applied returns the index of the last applied entry and the label of that state; see Mark.
	Applied() (group.Index, uint64)
	// Committed returns about mostBytes of applied entries starting at first, and at least one
	// entry if any is available. It returns an error if first has been compacted.
	Committed(first group.Index, mostBytes uint64) ([]*raftpb.Entry, error)
	// KeepLog asks the member to retain its log from first on, up to the member's size limit.
	KeepLog(first group.Index)
	// View opens a snapshot of the state and returns it with its label.
	View() (group.View, uint64, error)
}

// Config configures a Recorder. Store, Source and Group are required.
type Config struct {
	Store  Store
	Source Source
	// Group is the name of the group. It must be the same on all members and unique among groups.
	// Writer is a human-readable name for this member.
	Group, Writer string
	// Signs, if set, distinguishes groups that have the same name because one was bootstrapped to
	// replace the other. It returns identifiers that are unique to this group and change only
	// gradually, such as the IDs of its members' disks. Two groups are considered the same if they
	// have a sign in common.
	Signs func() []string
	// Succeeds, if set, reports whether this group was restored from the archive of another group,
	// whose newest state is given, and may therefore append to it. Otherwise the recorder does not
	// write to that archive. This prevents a group that started empty from becoming the newest
	// state, which is what a restore selects by default.
	Succeeds func(newest Mark) bool
	// DescendsFrom, if set, reports whether this group was restored from the group with the given
	// name. Like Succeeds, it allows the recorder to append to that group's archive.
	DescendsFrom func(name string) bool
	// LabelJump is the amount by which the label increases if a member is forced to form a new
	// group, or 0. The Raft log has no record of that jump, so a new history starts after it.
	LabelJump uint64
	// Advice is the remedy reported when the archive belongs to another group. The default text
	// refers to the flags of kvorum serve.
	Advice string

	// Interval is the time between log uploads while there are new entries.
	Interval time.Duration
	// BaseInterval is the time between base snapshots, provided that the state has changed. A
	// snapshot is taken earlier once the log written since the last one exceeds both BaseLogBytes
	// and that snapshot's size.
	BaseInterval time.Duration
	BaseLogBytes int64
	// Retention is applied after each base snapshot. Nil keeps everything.
	Retention *Retention
	// Members, if set, returns the Writer of every member of the group. The recorder then removes
	// only the objects that no member's Retention keeps; see Recorder.Retention.
	Members func() []string
	// SharedRetention, if set, replaces Members for a group that follows the retention of another
	// one. It is usually that group's Recorder.Retention.
	SharedRetention func(context.Context) (Retention, error)
	// CheckStore, if set, is called before uploads. While it returns an error, for example because
	// a volume is not mounted, the recorder treats the store as unavailable.
	CheckStore func() error
	// Now returns the time for a Mark. While isChecked is false, the time may be wrong, and marks
	// are recorded only where one is required. The default is the system clock. Package host
	// sets it to the median of the voters' clocks.
	Now func() (_ time.Time, isChecked bool)
	// Budget may be shared with other recorders in the process. Nil means a private budget.
	Budget *Budget

	Logger *slog.Logger
}

// Default values for Config.
const (
	DefaultInterval     = time.Second
	DefaultBaseInterval = 24 * time.Hour
	DefaultBaseLogBytes = 1 << 30
)

const (
	// sampleInterval is the resolution of the times recorded for entries.
	sampleInterval = 250 * time.Millisecond
	// endInterval is the interval at which the end object is rewritten.
	endInterval = 10 * time.Second
	// takeoverDelay is how long another group's archive must stay unchanged before it is considered
	// abandoned.
	takeoverDelay = 3 * endInterval
	// objectsPerRecorder is the number of objects that a recorder writes concurrently: a log object
	// and a part of a base snapshot.
	objectsPerRecorder = 2
	// maxRetryDelay bounds the delay before a failed store operation is retried.
	maxRetryDelay = 10 * time.Second
	// maxBaseRetryDelay bounds the exponential backoff, starting from maxRetryDelay, after a failed
	// base snapshot.
	maxBaseRetryDelay = 10 * time.Minute
	// stallTimeout is longer than any operation on a healthy store.
	stallTimeout = 5 * time.Minute
)

func (c Config) withDefaults() Config {
	c.Interval = cmp.Or(c.Interval, DefaultInterval)
	c.BaseInterval = cmp.Or(c.BaseInterval, DefaultBaseInterval)
	c.BaseLogBytes = cmp.Or(c.BaseLogBytes, DefaultBaseLogBytes)
	if c.Budget == nil {
		c.Budget = NewBudget(objectsPerRecorder)
	}
	if c.CheckStore == nil {
		c.CheckStore = func() error { return nil }
	}
	if c.Now == nil {
		c.Now = func() (time.Time, bool) { return time.Now(), true }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Status is the status of a Recorder.
type Status struct {
	// Recording reports whether this member is the one writing the archive.
	Recording bool
	// Archived is the latest archived state known to this member. In an idle group, its time
	// advances every ten seconds. Members that are not recording poll it at the same interval.
	Archived Mark
	// Lag is the age of the oldest entry that has not been archived.
	Lag time.Duration
	// Base is the latest base snapshot known to this member. If it is zero, the current data cannot
	// be restored, or HasRead is not set.
	Base Mark
	// HasRead is set once this member has read the archive. Its contents are unknown until then.
	HasRead bool
	// GapAfter is the last restorable state before the latest gap that this member has found, and
	// GapFound is when it did. The gap is open while Base is zero.
	GapAfter Mark
	GapFound time.Time
	// Problem describes why the archive cannot be written or restored. It is empty if the archive
	// is healthy.
	Problem string
	// Tried is the result of the latest restore test. Until a test has passed, Untried is the time
	// since which the archive has been restorable. Both are set only during RecordAndTest.
	Tried   Tried
	Untried time.Time
}

// Recorder writes the archive of one group. Its methods are safe for concurrent use.
type Recorder struct {
	cfg   Config
	queue markQueue

	mu           sync.Mutex
	status       Status
	baseProblem  string        // why the last base snapshot failed; empty if it succeeded
	refused      bool          // Problem needs operator action; see isRefusal
	changed      chan struct{} // closed and replaced when status changes
	lastResponse time.Time     // when the store last responded
	uploadedAt   time.Time     // when Record last uploaded entries, or began
	// lost is why the newest state cannot be restored, until a new base snapshot is written.
	lost error
	// unchecked is why the integrity check fails repeatedly, ahead the result of checkAhead.
	unchecked, ahead error

	claimed       bool  // this call of Record has claimed a run; owned by Record
	unconditional error // wraps errUnconditional once detected; owned by Record

	repair chan error // from Repair to Record
	// minBase makes a base snapshot due if the latest one has a lower index.
	minBase atomic.Uint64
	// started is the last run that this recorder has begun to write, or 0.
	started atomic.Uint32

	own   uint32             // this recorder's last run; owned by Record
	seen  uint32             // the newest run seen; owned by Follow
	flush chan chan struct{} // from Flush to Record

	access      accessCheck
	unpublished atomic.Bool // the last publishRetention failed
}

// New returns a recorder. Run Follow on every member and Record on the leader.
func New(cfg Config) *Recorder {
	return &Recorder{
		cfg: cfg.withDefaults(), changed: make(chan struct{}), flush: make(chan chan struct{}),
		repair: make(chan error, 1),
	}
}

// Flush makes Record upload all applied entries immediately, for use before shutdown. It returns
// when the attempt has finished or ctx is done. It does nothing on a member that is not recording.
func (r *Recorder) Flush(ctx context.Context) {
	if !r.Status().Recording {
		return
	}
	done := make(chan struct{})
	select {
	case r.flush <- done:
	case <-ctx.Done():
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Wait blocks until the state at index is restorable or ctx is done. Call it on the member that is
// recording.
func (r *Recorder) Wait(ctx context.Context, index group.Index) error {
	return r.await(ctx, func(s Status) bool {
		return s.Archived.Index >= index && s.Base.Index != 0
	})
}

func (r *Recorder) await(ctx context.Context, done func(Status) bool) error {
	for {
		r.mu.Lock()
		now, moved := r.status, r.changed
		r.mu.Unlock()
		if done(now) {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Status returns the current status.
func (r *Recorder) Status() Status {
	r.mu.Lock()
	s := r.status
	if s.Problem == "" {
		s.Problem = r.baseProblem
	}
	for _, err := range []error{r.lost, r.unchecked, r.ahead} {
		if err != nil && s.Recording {
			s.Problem = strings.TrimPrefix(s.Problem+"; "+err.Error(), "; ")
		}
	}
	if silent := time.Since(r.lastResponse); s.Problem == "" && s.Recording &&
		silent > stallTimeout+r.cfg.Interval {
		s.Problem = fmt.Sprintf("%s has not responded for %v: "+
			"check that its disk or server is available", r.cfg.Store, silent.Round(time.Second))
	}
	r.mu.Unlock()
	s.Problem = cmp.Or(s.Problem, s.Tried.Failure())
	s.Lag = r.queue.lag(s.Archived.Index, r.now())
	return s
}

// NeededFrom returns the first entry that the member must retain to avoid a gap. It returns 0 if
// the member is not recording, or if its uploads make no progress, so that an outage of the store
// does not fill the disk.
func (r *Recorder) NeededFrom() group.Index {
	r.mu.Lock()
	isRecording, last, uploadedAt := r.status.Recording, r.status.Archived.Index, r.uploadedAt
	r.mu.Unlock()
	// In an idle group, the last upload is old, but no entry is waiting.
	stalled := min(time.Since(uploadedAt), r.queue.lag(last, r.now()))
	if !isRecording || stalled > r.cfg.Interval+min(10*r.cfg.Interval, maxRetryDelay) {
		return 0
	}
	return max(last, 1) // the last archived entry ties the archive to this log
}

func (r *Recorder) change(f func(*Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.status)
	r.lastResponse = time.Now()
	close(r.changed)
	r.changed = make(chan struct{})
}

// setArchived records that everything up to m has been archived, and releases the Raft log up to
// that point, except for the proof entry.
func (r *Recorder) setArchived(m Mark, p proof) {
	r.change(func(s *Status) { s.Archived = m })
	r.queue.forget(m.Index)
	r.keepLog(m.Index, p)
}

// keepLog retains the entries beyond after, and the proof entry that ties the archive to this log.
func (r *Recorder) keepLog(after group.Index, p proof) {
	r.cfg.Source.KeepLog(max(1, min(after+1, group.Index(p.Index))))
}

// Follow records the times at which the member reaches each index, and retains the member's Raft
// log until it has been archived by any member. It runs until ctx is done.
func (r *Recorder) Follow(ctx context.Context) {
	r.cfg.Source.KeepLog(1) // retain everything until the archive's progress is known
	sample, look := time.NewTicker(sampleInterval), time.NewTicker(endInterval)
	defer sample.Stop()
	defer look.Stop()
	for {
		if _, isChecked := r.cfg.Now(); isChecked {
			r.sample()
		}
		select {
		case <-sample.C:
		case <-look.C:
			if r.Status().Recording {
				continue
			}
			err := r.pollProgress(ctx)
			if ctx.Err() == nil {
				r.noteAccess(err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (r *Recorder) sample() Mark {
	index, label := r.cfg.Source.Applied()
	m := Mark{Index: index, Label: label, Time: rounded(r.now())}
	r.queue.add(m)
	return m
}

// now returns the best available time, whether or not it is checked.
func (r *Recorder) now() time.Time {
	now, _ := r.cfg.Now()
	return now
}

// pollProgress reads how far another member has archived. If the archive belongs to another group,
// no log is retained for it, because this group would start with a base snapshot anyway. It
// returns an error if this member could not record.
func (r *Recorder) pollProgress(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, endInterval)
	defer cancel()
	newest, err := newestRun(ctx, r.cfg.Store, r.seen)
	var who claim
	var e end
	if r.seen = newest; err == nil && newest > 0 {
		who, e, err = readRun(ctx, r.cfg.Store, newest)
	}
	switch {
	case r.Status().Recording:
	case errors.Is(err, ErrNotExist):
		r.seen = 0 // the archive may have been emptied, which restarts run numbers
	case errors.Is(err, ErrDamaged), errors.Is(err, ErrUnavailable): // a new run replaces it
	case err != nil:
		return fmt.Errorf("cannot read the archive: %w", err)
	case newest == 0:
		r.change(func(s *Status) { s.Base = Mark{} })
	case r.isOwn(who.Group, e.Signs):
		r.change(func(s *Status) { s.Base = e.Base })
		r.setArchived(e.Mark, e.Proof)
		return r.checkWrite(ctx, e.Base)
	default:
		index, _ := r.cfg.Source.Applied()
		r.keepLog(index, proof{Index: uint64(index)})
	}
	return nil
}

// readRun reads the end and the claim of a run. The claim is zero if it has expired and the
// end has no copy of it.
func readRun(ctx context.Context, from Store, run uint32) (who claim, e end, err error) {
	if err := readJSON(ctx, from, name{kind: kindEnd, run: run}, &e); err != nil {
		return who, e, err
	}
	if e.Claim != nil {
		return *e.Claim, e, nil
	}
	if err := readJSON(ctx, from, name{kind: kindClaim, run: run}, &who); !isLost(err) {
		return who, e, err
	}
	return claim{}, e, nil
}

// isOwn reports whether a run belongs to this group, given the run's group name and signs.
// The name is empty if the claim has expired; the signs alone decide in that case.
func (r *Recorder) isOwn(name string, theirs []string) bool {
	if name != r.cfg.Group && name != "" || r.cfg.Signs == nil || len(theirs) == 0 {
		return name == r.cfg.Group
	}
	signs := r.cfg.Signs()
	return slices.ContainsFunc(theirs, func(s string) bool { return slices.Contains(signs, s) })
}

// newestRun returns the number of the newest run, or than if there is no later one. It skips over
// the objects of each run instead of listing them.
func newestRun(ctx context.Context, from Store, than uint32) (uint32, error) {
	for {
		after := ""
		if than > 0 {
			after = runName(than) + "~"
		}
		err := from.List(ctx, runPrefix, after, func(o Object) error {
			if n, ok := parseName(o.Name); ok {
				than = n.run
				return errFound
			}
			return nil
		})
		if !errors.Is(err, errFound) {
			return than, err
		}
	}
}

// Record writes the archive until ctx is done. Call it only on the leader. The current run ends
// when another member claims a newer one.
func (r *Recorder) Record(ctx context.Context) {
	r.change(func(s *Status) { s.Recording, s.Problem, r.uploadedAt = true, "", time.Now() })
	defer r.change(func(s *Status) {
		s.Recording, s.Problem, r.baseProblem, r.refused = false, "", "", false
		r.lost, r.unchecked = nil, nil
	})
	r.claimed = false
	backoff := wait.Backoff{Min: r.cfg.Interval, Max: maxRetryDelay / 2}
	for ctx.Err() == nil {
		began := time.Now()
		err := r.unconditional // such a store is never written again
		if err == nil {
			err = r.recordRun(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errUnconditional) {
			r.unconditional = err
		}
		if errors.Is(err, errRepair) { // Status already reports the cause
			err = nil
		}
		if time.Since(began) > maxRetryDelay {
			backoff.Reset()
		}
		r.reportProblem(err)
		pause := backoff.Next()
		if isRefusal(err) {
			pause = refusalRetryDelay
		}
		wait.For(ctx, pause)
	}
}

// reportProblem records why the archive cannot be written, or clears the problem if err is nil. It
// logs only transitions. A refusal is logged even if another problem preceded it, because it
// requires operator action.
func (r *Recorder) reportProblem(err error) {
	text, refused := "", isRefusal(err)
	if err != nil {
		text = err.Error()
	}
	r.mu.Lock()
	before, known := r.status.Problem, r.refused
	r.status.Problem, r.refused, r.lastResponse = text, refused, time.Now()
	r.mu.Unlock()
	switch {
	case refused && !known:
		r.cfg.Logger.Error("archiving is stopped and requires operator action", "archive",
			r.cfg.Store.String(), "error",
			err)
	case text != "" && before == "":
		r.cfg.Logger.Warn("failed to write to the archive; retrying", "archive",
			r.cfg.Store.String(), "error", err)
	case text == "" && before != "":
		r.cfg.Logger.Info("archiving resumed", "archive", r.cfg.Store.String())
	}
}

// errOtherCluster is returned for an archive that this group must not append to.
var errOtherCluster = errors.New("the archive belongs to another cluster")

// isRefusal reports whether an error stops the archive until an operator intervenes.
func isRefusal(err error) bool {
	return errors.Is(err, errOtherCluster) || errors.Is(err, errLocked) ||
		errors.Is(err, errUnconditional) || errors.Is(err, errFenced)
}

// refusalRetryDelay is the interval for checking whether an operator has resolved a refusal.
const refusalRetryDelay = time.Minute

// checkSuccession rejects an archive that holds only other groups' states, unless this group
// succeeds the last of them. A group that replaced all its disks while the archive was unavailable
// is rejected too, because it has no sign in common with the archive.
func (r *Recorder) checkSuccession(c *Catalog, now Mark) error {
	h := c.newest()
	if h == nil || r.cfg.Succeeds != nil && r.cfg.Succeeds(h.Until) {
		return nil
	}
	if slices.ContainsFunc(c.Histories, func(h *History) bool {
		return r.isOwn(h.Group, h.signs) || r.cfg.DescendsFrom != nil && r.cfg.DescendsFrom(h.Group)
	}) {
		return nil
	}
	advice := r.cfg.Advice
	if advice == "" {
		advice = fmt.Sprintf("to keep this cluster's data, restart its members with a different "+
			"--archive; to recover the archived data instead, stop the members and restore each "+
			"with --from %s (see \"kvorum restore --help\")", r.cfg.Store)
	}
	return fmt.Errorf("%w, with data up to %s (%s); this cluster, at %s, was not restored from "+
		"it or has since replaced all its disks: %s", errOtherCluster, formatTime(h.Until.Time),
		h.Until.state(), now.state(),
		advice)
}

// errInUse is returned while another group is writing the archive.
var errInUse = errors.New("another cluster is writing to this archive: use a different archive " +
	"location, or stop the other cluster and wait 30 seconds")

// maxTestDuration is the time after which a group that has taken an archive over without a fence
// counts as the replacement of the previous group, and no longer as a test of its backup.
const maxTestDuration = 24 * time.Hour

// mayReclaim reports whether this group takes its archive back from a running group that was
// restored while this one was silent. Without a fence, that restore may have been a test.
func (r *Recorder) mayReclaim(c *Catalog, now Mark) bool {
	newest := c.newest()
	if newest == nil || r.isOwn(newest.Group, newest.signs) {
		return false
	}
	var own *History
	for _, h := range c.Histories {
		switch {
		case r.isOwn(h.Group, h.signs):
			own = h
		case own == nil && h.isOfSameGroup(newest):
			// The other group was here first. If both reclaimed, neither would have a backup.
			return false
		}
	}
	if own == nil || c.fenceAfter(own) != 0 {
		return false
	}
	from, _ := newest.From()
	isEstablished := newest.Until.Time.Sub(from.Time) > maxTestDuration
	// Former members that only boot again have no new writes, and must not displace a successor.
	hasNewWrites := now.Label > own.Until.Label
	return hasNewWrites && !isEstablished
}

// isOfSameGroup is like Recorder.isOwn, for the writers of two histories.
func (h *History) isOfSameGroup(other *History) bool {
	isShared := func(sign string) bool { return slices.Contains(other.signs, sign) }
	return h.Group == other.Group && (len(h.signs) == 0 || slices.ContainsFunc(h.signs, isShared))
}

// checkAbandoned verifies that an archive which this group cannot continue stays unchanged for
// takeoverDelay. Its writer may still be running, or may be restarting. The timestamps in the
// archive are no evidence, because they come from another machine's clock.
func (r *Recorder) checkAbandoned(ctx context.Context, c *Catalog) error {
	h := c.newest()
	if h == nil || c.Histories[len(c.Histories)-1].lastRun() == r.own || h.lastRun() == r.own {
		return nil
	}
	r.cfg.Logger.Info("waiting to check that no other cluster is writing to the archive", "archive",
		r.cfg.Store.String(), "group", h.Group, "newest", formatTime(h.Until.Time),
		"for", takeoverDelay)
	wait.For(ctx, takeoverDelay)
	now, err := load(ctx, r.cfg.Store)
	if err != nil {
		return err
	}
	if m, _ := now.Newest(); m != h.Until || now.lastRun() > c.lastRun() {
		return errInUse
	}
	return nil
}

// IsEmpty reports whether no group has begun to record in a store. It needs no key.
func IsEmpty(ctx context.Context, s Store) (bool, error) {
	newest, err := newestRun(ctx, s, 0)
	return newest == 0 && err == nil, err
}
