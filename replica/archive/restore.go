package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// ErrNoSuchState is returned when an archive cannot produce the requested state. The wrapping error
// describes what is available.
var ErrNoSuchState = errors.New("the requested state is not in the archive")

// Point selects the state to restore: the state at an index, the first state with a label, or the
// state at a time. Set at most one field. The zero Point selects the newest state.
type Point struct {
	Index group.Index
	Label uint64
	Time  time.Time
}

// String describes the point as a phrase that follows the word "state".
func (p Point) String() string {
	switch {
	case p.Index != 0:
		return fmt.Sprintf("at entry %d", p.Index)
	case p.Label != 0:
		return fmt.Sprintf("at revision %d", p.Label)
	case !p.Time.IsZero():
		return "at " + formatTime(p.Time)
	}
	return "at the newest point"
}

// State is the state machine that a restore rebuilds.
type State interface {
	// Begin loads a base snapshot, as written by a group.View at the given index and term.
	Begin(at group.Index, term group.Term, from io.Reader) error
	// Apply applies contiguous committed entries.
	Apply(entries []*raftpb.Entry) error
	// ApplyTo is like Apply, but stops once the state has the given label. It reports whether the
	// label was reached.
	ApplyTo(label uint64, entries []*raftpb.Entry) (reached bool, err error)
}

// Restored describes the result of a restore.
type Restored struct {
	// Base is the base snapshot that was used, and At is the last mark that the restore reached.
	Base, At Mark
	// Entries is the number of entries applied after the base snapshot.
	Entries int
	// Group is the Config.Group of the recorder.
	Group string
	// Others lists the final states of older histories that also contain the requested point,
	// newest first. To restore one of these states, use a Point with its time.
	Others []Mark
	// Highest is the highest label in the archive, across all histories.
	Highest uint64
	// HighestIndex is the highest index in the archive, across all histories.
	HighestIndex group.Index
	// Passed has the reason for each base snapshot that RestoreAround skipped.
	Passed []string
	// Warning is set if the point is a time, and the recorder's clock went backward in the history
	// that was restored. The result is the best match, but callers should show the warning.
	Warning string
	// Diverged is set by host.Recall if the replayed commands had other effects than in the group.
	Diverged error
}

// Progress is called periodically with the bytes processed and the total. It may be nil.
type Progress func(doneBytes, allBytes int64)

// errNoBase explains why an archive without a readable base snapshot cannot be restored.
func (c *Catalog) errNoBase() error {
	if r := c.lastLocked(); r != nil {
		return fmt.Errorf("no base snapshot can be decrypted: %w", r.locked)
	}
	for _, r := range c.runs {
		if r.end != nil && r.end.Base.Index != 0 {
			return fmt.Errorf("%w: its base snapshots have been deleted: undelete them if the "+
				"storage keeps versions, and check its lifecycle rules", ErrNoSuchState)
		}
	}
	return fmt.Errorf("%w: the archive has no complete base snapshot yet", ErrNoSuchState)
}

// plan lists the objects to read in order to restore a point.
type plan struct {
	history *History
	base    Base
	logs    []Log
	point   target
	others  []Mark // for Restored.Others
}

// plan determines the objects that Restore must read, or fails if the archive lacks the state.
// See History.locate for read.
func (c *Catalog) plan(p Point, read markReader) (*plan, error) {
	newest := c.newest()
	if newest == nil {
		return nil, c.errNoBase()
	}
	if p == (Point{}) {
		if err := c.checkNewest(newest); err != nil {
			return nil, err
		}
	}
	var first error
	var out *plan
	for _, h := range slices.Backward(c.Histories) {
		if len(h.Bases) == 0 {
			continue
		}
		found, err := h.plan(p, read)
		switch {
		case err == nil && out == nil:
			out = found
		case err == nil:
			out.others = append(out.others, h.Until)
		case out == nil && p == (Point{}):
			return nil, err // never fall back to an older history for the newest state
		case out == nil && (errors.Is(err, ErrAmbiguousTime) || !errors.Is(err, ErrNoSuchState)):
			return nil, err
		case first == nil:
			first = err
		}
	}
	if out == nil && len(c.Histories) > 1 && !p.before(newest.Bases[0].Mark) {
		first = cmp.Or(c.errGap(p), first) // first describes only the newest history
	}
	if r := c.lastLocked(); out == nil && r != nil {
		return nil, fmt.Errorf(
			"%w; it may be in a part of the archive that cannot be decrypted: %w", first,
			r.locked)
	}
	if out == nil {
		return nil, first
	}
	return out, nil
}

// errGap names the restorable states around a point that no history contains. It returns nil if
// none follows the point.
func (c *Catalog) errGap(p Point) error {
	spans := c.Spans()
	i := len(spans)
	for i > 0 && !p.before(spans[i-1].From) {
		i--
	}
	if i == len(spans) {
		return nil
	}
	next := spans[i].From
	if i == 0 {
		return fmt.Errorf("%w: state %s: the archive begins at %s, %s", ErrNoSuchState, p,
			formatTime(next.Time), next.state())
	}
	last := spans[i-1].To
	return fmt.Errorf("%w: state %s: the archive has a gap between %s (%s) and %s (%s): choose an "+
		"earlier or a later point", ErrNoSuchState, p, formatTime(last.Time), last.state(),
		formatTime(next.Time), next.state())
}

// SizeOf returns the sizes in bytes of the base snapshot and of the log that Restore would read for
// p.
func (c *Catalog) SizeOf(p Point) (base, log int64, err error) {
	found, err := c.plan(p, nil)
	if err != nil {
		return 0, 0, err
	}
	for _, l := range found.logs {
		log += l.SizeBytes
	}
	return found.base.SizeBytes, log, nil
}

// before reports whether all entries up to mark m are needed to reach p.
func (p Point) before(m Mark) bool {
	switch {
	case p.Index != 0:
		return m.Index <= p.Index
	case p.Label != 0:
		return m.Label < p.Label
	case !p.Time.IsZero():
		return !m.Time.After(p.Time)
	}
	return true
}

func (h *History) plan(point Point, read markReader) (*plan, error) {
	missing := func(why string, args ...any) error {
		return fmt.Errorf("%w: state %s: %s", ErrNoSuchState, point, fmt.Sprintf(why, args...))
	}
	if point.Time.Equal(h.Until.Time) {
		// Treat this as the newest state. Entries after the last mark share its time, and earlier
		// marks may have later times if the clock went backward.
		point = Point{}
	}
	p, err := h.locate(point, read)
	if err != nil {
		return nil, err
	}
	first := h.Bases[0]
	if p.Index > h.Until.Index || p.Label > h.Until.Label ||
		p.limit == 0 && p.Time.After(h.Until.Time) {
		return nil, missing("the archive ends at %s, %s", formatTime(h.Until.Time), h.Until.state())
	}
	if !p.before(first.Mark) && !p.is(first.Mark) {
		return nil, missing("the archive begins at %s, %s", formatTime(first.Time), first.state())
	}
	out := &plan{history: h, point: p}
	for _, b := range h.Bases {
		if p.follows(b) {
			out.base = b
		}
	}
	var gap group.Index
	if out.logs, gap = h.path(out.base.Index, h.Until.Index); out.base.Index != 0 && gap == 0 {
		return out, nil
	}
	last := out.base.Mark
	if n := len(out.logs); n > 0 {
		last = out.logs[n-1].Last
	}
	if out.base.Index != 0 && (p.is(last) || point != (Point{}) && !p.before(last)) {
		return out, nil // the target precedes the gap
	}
	for _, b := range h.Bases {
		if p.is(b.Mark) {
			return &plan{history: h, point: p, base: b}, nil
		}
	}
	return nil, missing("the log is missing from entry %d, after %s, %s; available base "+
		"snapshots: %s", gap, formatTime(last.Time), last.state(), h.formatBases())
}

// is reports whether m is exactly the point p.
func (p Point) is(m Mark) bool {
	return p.Index != 0 && p.Index == m.Index || p.Label != 0 && p.Label == m.Label ||
		!p.Time.IsZero() && p.Time.Equal(m.Time)
}

// formatBases lists the base snapshots, to help the user choose another point.
func (h *History) formatBases() string {
	var out []string
	for _, b := range h.Bases {
		out = append(out, fmt.Sprintf("%s (%s)", formatTime(b.Time), b.state()))
	}
	return strings.Join(out, ", ")
}

// Restore rebuilds the state at p from a base snapshot and the log that follows it. If a required
// object is corrupt or missing, the error names it.
func Restore(
	ctx context.Context, from Store, p Point, into State, progress Progress,
) (*Restored, error) {
	c, err := Load(ctx, from)
	if err != nil {
		return nil, err
	}
	found, err := c.plan(p, marksFrom(ctx, from))
	if err != nil {
		return nil, err
	}
	done, err := found.restore(ctx, from, into, progress)
	if err != nil {
		return nil, err
	}
	for _, h := range c.Histories {
		done.Highest = max(done.Highest, h.Until.Label)
		done.HighestIndex = max(done.HighestIndex, h.Until.Index)
	}
	return done, nil
}

func (p *plan) restore(
	ctx context.Context, from Store, into State, progress Progress,
) (*Restored, error) {
	r := restorer{ctx: ctx, from: from, plan: p, into: into, progress: progress}
	r.allBytes = p.base.SizeBytes
	for _, l := range p.logs {
		r.allBytes += l.SizeBytes
	}
	r.done.Base, r.done.At, r.done.Group = p.base.Mark, p.base.Mark, p.history.Group
	r.done.Others, r.done.Warning = p.others, p.point.warning
	if err := r.run(); err != nil {
		err = fmt.Errorf("restore from %s: %w%s", from, err, r.alternatives(err))
		if isLost(r.baseErr) && p.hasEarlierBase() {
			err = &baseError{err, p.base.prefix(), r.baseErr}
		}
		return nil, err
	}
	if p.point.Point == (Point{}) {
		r.done.At.Time = p.history.Until.Time // restoring to this time yields the same state
	}
	return &r.done, nil
}

type restorer struct {
	ctx  context.Context
	from Store
	*plan
	into     State
	progress Progress

	// pending holds the entries after the last mark. The next mark determines whether they are
	// needed.
	pending []*raftpb.Entry
	// nextMark is the upcoming mark, if findMark has searched for it.
	nextMark Mark
	// reading prefetches the log objects in listed.
	reading *prefetcher[opened[logContent]]
	listed  []Log

	done                Restored
	baseLoaded          bool  // the base snapshot has been loaded
	baseErr             error // why the base snapshot cannot be read
	doneBytes, allBytes int64
}

// alternatives returns a suffix for err that names the states that can be restored without the
// corrupt or missing object.
func (r *restorer) alternatives(err error) string {
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNotExist) {
		return ""
	}
	if r.baseLoaded {
		return fmt.Sprintf("; the state at %s, %s, can be restored", r.done.At.state(),
			formatTime(r.done.At.Time))
	}
	var others []string
	for _, b := range r.history.Bases {
		if b.Mark != r.base.Mark {
			others = append(others, b.state())
		}
	}
	if len(others) == 0 {
		return "; there is no other base snapshot"
	}
	return "; other base snapshots are available at " + strings.Join(others, ", ")
}

// open reads r.logs[0] and prefetches the following log objects.
func (r *restorer) open() (logContent, error) {
	if len(r.listed) == 0 || r.listed[0].name() != r.logs[0].name() {
		r.stopPrefetch()
		logs := r.logs
		r.listed = logs
		r.reading = prefetch(r.ctx, len(logs), func(ctx context.Context, i int) opened[logContent] {
			return readObject(ctx, r.from, logs[i].name(), logs[i].open)
		})
	}
	next, more := r.reading.next()
	if !more {
		return logContent{}, context.Cause(r.ctx)
	}
	r.listed = r.listed[1:]
	r.count(next.sizeBytes)
	return next.content, next.err
}

// stopPrefetch stops prefetching log objects.
func (r *restorer) stopPrefetch() {
	if r.reading != nil {
		r.reading.stop()
		r.reading, r.listed = nil, nil
	}
}

// count adds to the bytes processed and reports progress.
func (r *restorer) count(bytes int) {
	if r.doneBytes += int64(bytes); r.progress != nil {
		r.progress(r.doneBytes, r.allBytes)
	}
}

func (r *restorer) run() error {
	defer r.stopPrefetch()
	if state, ok := r.into.(Foreseer); ok {
		if err := r.foresee(state); err != nil {
			return err
		}
	}
	head := new(manifest)
	r.baseErr = readJSON(r.ctx, r.from, r.base.name(kindManifest, 0), head)
	if r.baseErr != nil {
		return r.baseErr
	}
	state := newPartReader(r, head.Parts)
	err := r.into.Begin(r.base.Index, group.Term(head.Term), state)
	if state.parts.stop(); err != nil {
		if r.baseErr = state.err; errors.Is(err, state.err) {
			return err
		}
		return errors.Join(state.err, err)
	}
	r.baseLoaded = true
	next := r.base.Index + 1
	for len(r.logs) > 0 {
		l := r.logs[0]
		end, err := r.applyLog(l, next)
		if errors.Is(err, ErrNotExist) && r.findMerged(next) {
			continue
		}
		if err != nil || end {
			return err
		}
		next, r.logs = l.To+1, r.logs[1:]
	}
	return r.applyTail()
}

// findMerged looks for the entries from next on under other names, because the recorder may have
// merged small log objects during the restore. It reports whether it updated r.logs.
func (r *restorer) findMerged(next group.Index) bool {
	c, err := Load(r.ctx, r.from)
	if err != nil {
		return false // the original error is more informative
	}
	gone, last := r.logs[0], r.logs[len(r.logs)-1].To
	for _, h := range c.Histories {
		if !slices.Contains(h.Runs, gone.Run) {
			continue
		}
		logs, gap := h.path(next-1, last)
		if gap == 0 && logs[0].name().String() != gone.name().String() {
			logs[len(logs)-1].To = last
			r.logs = logs
			return true
		}
	}
	return false
}

// applyTail applies the entries after the last mark, as far as the target requires them.
func (r *restorer) applyTail() error {
	p, entries := r.point, r.pending
	switch {
	case !p.Time.IsZero() || p.Label != 0 && r.done.At.Label >= p.Label:
		return nil
	case p.Label != 0:
		r.done.Entries += len(entries)
		reached, err := r.into.ApplyTo(p.Label, entries)
		if err == nil && !reached {
			err = fmt.Errorf("%w: the log ends before revision %d", ErrNoSuchState, p.Label)
		}
		return err
	case p.Index != 0:
		entries = r.takePending(p.Index)
	}
	if r.pending = nil; len(entries) == 0 {
		return nil
	}
	r.done.Entries += len(entries)
	r.done.At.Index = group.Index(entries[len(entries)-1].GetIndex())
	return r.into.Apply(entries)
}

// takePending removes and returns the pending entries up to and including upTo.
func (r *restorer) takePending(upTo group.Index) (out []*raftpb.Entry) {
	n := 0
	for n < len(r.pending) && r.pending[n].GetIndex() <= uint64(upTo) {
		n++
	}
	out, r.pending = r.pending[:n:n], r.pending[n:]
	return out
}

// applyLog applies the required entries of l, starting at next, and reports whether the target was
// reached.
func (r *restorer) applyLog(l Log, next group.Index) (end bool, err error) {
	s, err := r.open()
	if err != nil {
		return false, err
	}
	r.pending = append(r.pending, s.entries[next-l.First:l.To-l.First+1]...)
	for _, m := range s.marks {
		if m.Index < next || m.Index > l.To {
			continue
		}
		if end, err = r.step(m); err != nil || end {
			return end, err
		}
	}
	if r.point.Point == (Point{}) { // the next mark may be far away, and all entries are needed
		return false, r.applyTail()
	}
	if r.pendingBytes() < maxPendingBytes {
		return false, nil
	}
	return r.applyAhead()
}

// maxPendingBytes is roughly how much entry data is buffered while waiting for a mark.
const maxPendingBytes = 4 * logBytes

func (r *restorer) pendingBytes() (sum int) {
	for _, e := range r.pending {
		sum += len(e.GetData())
	}
	return sum
}

// applyAhead bounds memory use by applying the pending entries early, after searching the following
// log objects for their mark. It reports whether the target was reached.
func (r *restorer) applyAhead() (stop bool, err error) {
	last := group.Index(r.pending[len(r.pending)-1].GetIndex())
	if r.nextMark.Index <= last && r.point.Index == 0 {
		if err := r.findMark(last); err != nil || r.nextMark.Index <= last {
			return false, err
		}
	}
	m := r.done.At
	if !r.point.before(r.nextMark) {
		m = r.nextMark
	}
	m.Index = last
	return r.step(m)
}

// findMark sets nextMark to the first mark after index last. r.logs[0] is the object just read.
func (r *restorer) findMark(last group.Index) error {
	now := r.logs[0].Last
	for _, l := range r.logs[1:] {
		if l.Last.Label == now.Label && l.Last.Time.Equal(now.Time) {
			continue // the name shows that it has no marks
		}
		data, err := r.from.Read(r.ctx, l.name().String())
		if errors.Is(err, ErrNotExist) {
			return nil // merged concurrently; applyLog handles this when it gets there
		}
		if err != nil {
			return fmt.Errorf("%s: %w", l.name(), err)
		}
		s, err := l.open(data)
		if err != nil {
			return err
		}
		for _, m := range s.marks {
			if m.Index > last && m.Index <= l.To {
				r.nextMark = m
				return nil
			}
		}
	}
	// Entries after the last mark have no time, but may contain the target label.
	r.nextMark = Mark{Index: ^group.Index(0), Label: r.point.Label, Time: r.point.Time.Add(1)}
	return nil
}

// step applies the entries up to mark m, as far as the target requires them, and reports whether
// the target was reached.
func (r *restorer) step(m Mark) (end bool, err error) {
	p := r.point
	if !p.before(m) {
		switch {
		case p.Label != 0:
			entries := r.takePending(m.Index)
			r.done.Entries += len(entries)
			if end, err = r.into.ApplyTo(p.Label, entries); end {
				r.done.At = Mark{Index: m.Index, Label: p.Label, Time: m.Time}
			}
			return end, err
		case p.Index != 0:
			m, end = Mark{Index: p.Index, Label: r.done.At.Label, Time: r.done.At.Time}, true
		default:
			return true, nil
		}
	}
	entries := r.takePending(m.Index)
	if r.done.At = m; len(entries) == 0 {
		return end, nil
	}
	r.done.Entries += len(entries)
	return end, r.into.Apply(entries)
}

// open decodes a log object and checks that its entries match its name.
func (l Log) open(data []byte) (logContent, error) {
	body, err := decodeObject(l.name(), data)
	if err != nil {
		return logContent{}, err
	}
	s, err := decodeLog(body)
	if n := len(s.entries); err == nil && (n == 0 || s.entries[0].GetIndex() != uint64(l.First) ||
		s.entries[n-1].GetIndex() != uint64(l.Last.Index)) {
		err = errors.New("the entries do not match the object name")
	}
	if err != nil {
		return logContent{}, fmt.Errorf("%s: %w: %w", l.name(), ErrDamaged, err)
	}
	return s, nil
}

// partReader reads the parts of a base snapshot as one stream.
type partReader struct {
	r     *restorer
	parts *prefetcher[opened[[]byte]]
	rest  []byte
	err   error // sticky error; includes the object name
}

// opened is the result of reading and decoding an object.
type opened[T any] struct {
	content   T
	sizeBytes int // stored size
	err       error
}

// readObject reads an object and decodes it with open.
func readObject[T any](
	ctx context.Context, from Store, n name, open func(data []byte) (T, error),
) (out opened[T]) {
	data, err := from.Read(ctx, n.String())
	if err != nil {
		out.err = withName(n, err)
		return out
	}
	out.sizeBytes = len(data)
	out.content, out.err = open(data)
	return out
}

func newPartReader(r *restorer, parts int) *partReader {
	return &partReader{r: r, parts: prefetch(r.ctx, parts,
		func(ctx context.Context, i int) opened[[]byte] {
			n := r.base.name(kindPart, i+1)
			return readObject(ctx, r.from, n, func(data []byte) ([]byte, error) {
				return decodeObject(n, data)
			})
		})}
}

func (p *partReader) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		if p.err != nil {
			return 0, p.err
		}
		next, more := p.parts.next()
		if !more {
			if err := context.Cause(p.r.ctx); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
		p.rest, p.err = next.content, next.err
		p.r.count(next.sizeBytes)
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
