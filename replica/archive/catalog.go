package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// Base describes a completed base snapshot.
type Base struct {
	Mark
	Run       uint32
	SizeBytes int64 // total size of its objects
	parts     int   // number of parts in the listing
	lastPart  int   // highest part number in the listing
	// missingPart is the first part that is known to be lost, 0 if there is none.
	missingPart int
}

func (b Base) name(k kind, part int) name {
	return name{kind: k, run: b.Run, mark: b.Mark, part: part}
}

// Log describes a log object that holds the entries from First to Last.Index. Only those up to To
// belong to the history; a later run supersedes the rest.
type Log struct {
	First, To group.Index
	// Last has the index of the object's last entry, and the label and time of the latest mark at
	// or before that entry.
	Last      Mark
	Run       uint32
	SizeBytes int64
}

func (l Log) name() name { return name{kind: kindLog, run: l.Run, first: l.First, mark: l.Last} }

// History is a sequence of runs, each of which continues the previous one.
type History struct {
	// Group and Writer are those of the last run.
	Group, Writer string
	Runs          []uint32
	Bases         []Base // in ascending index order
	Logs          []Log  // ordered by first entry; may overlap
	// Index lists the objects of the application's index, by run and then by name.
	Index []IndexObject
	// Until is the latest state in the history.
	Until Mark

	firsts   []group.Index // first entry of each run in Runs; 0 if unknown
	ends     map[uint32]end
	endIndex group.Index // progress recorded in the last run's end object
	signs    []string    // the group's signs as of the last run
}

// Catalog describes the contents of an archive, based on a listing and the metadata objects.
type Catalog struct {
	// Histories is ordered from oldest to newest.
	Histories []*History
	// Unknown lists the objects whose names do not belong to an archive.
	Unknown []string
	// Objects and SizeBytes are the number and total size of all listed objects.
	Objects   int
	SizeBytes int64
	// Locked are the runs that cannot be decrypted with the store's key, oldest first. They
	// belong to no history.
	Locked []uint32

	runs   map[uint32]*run
	pruned pruned
	// prunedLocked is set if the record of pruned objects cannot be decrypted.
	prunedLocked bool
}

// run describes the objects of one run.
type run struct {
	number   uint32
	claim    *claim // nil if it cannot be read
	end      *end
	bases    []Base
	complete []bool // for each of bases, whether it is complete
	logs     []Log
	index    []IndexObject
	// missing lists the claim and end objects if they do not exist. broken is the reason why one of
	// them is unusable.
	missing []name
	broken  error
	// locked is set, and wraps ErrKey, if neither the claim nor the end can be decrypted.
	locked   error
	hasClaim bool   // the claim object is listed
	owner    string // from the name of the owner object
}

// maxLoadAttempts limits how often an archive that is being written is listed to get a consistent
// view.
const maxLoadAttempts = 5

// Load lists an archive and reads the metadata of its runs. It returns ErrKey if the
// archive has encrypted runs and no run is readable.
func Load(ctx context.Context, from Store) (*Catalog, error) {
	c, err := load(ctx, from)
	if err == nil && len(c.Locked) > 0 && len(c.Histories) == 0 {
		return nil, fmt.Errorf("read archive %s: %w", from, c.lastLocked().locked)
	}
	return c, err
}

// load is Load, but also accepts an archive in which every run is locked.
func load(ctx context.Context, from Store) (c *Catalog, err error) {
	var until Mark
	for range maxLoadAttempts {
		if c, err = loadOnce(ctx, from); err != nil || len(c.Histories) == 0 {
			return c, err
		}
		// The end object is read after the listing, so it may refer to logs that were not listed.
		h := c.Histories[len(c.Histories)-1]
		if h.endIndex <= h.Until.Index || h.Until == until {
			return c, nil
		}
		until = h.Until
	}
	return c, nil
}

func loadOnce(ctx context.Context, from Store) (*Catalog, error) {
	c := &Catalog{runs: make(map[uint32]*run)}
	err := from.List(ctx, "", "", func(o Object) error {
		c.add(o)
		return nil
	})
	if err == nil {
		err = c.readPruned(ctx, from)
	}
	if err == nil {
		err = c.readRuns(ctx, from)
	}
	if err != nil {
		return nil, fmt.Errorf("read archive %s: %w", from, err)
	}
	return c, nil
}

// readRuns reads the metadata of the listed runs and links them into histories.
func (c *Catalog) readRuns(ctx context.Context, from Store) error {
	byRun := make(map[uint32]*History)
	for _, r := range c.sortedRuns() {
		if err := errors.Join(r.read(ctx, from), r.confirm(ctx, from)); err != nil {
			return err
		}
		switch {
		case r.locked != nil:
			c.Locked = append(c.Locked, r.number)
		case r.end != nil || r.broken != nil: // otherwise the writer crashed after its claim
			c.addToHistory(r, byRun)
		}
	}
	for _, h := range c.Histories {
		h.finish()
	}
	return c.findMissingParts(ctx, from)
}

func (c *Catalog) add(o Object) {
	c.Objects++
	c.SizeBytes += o.SizeBytes
	n, ok := parseName(o.Name)
	if !ok {
		c.Unknown = append(c.Unknown, o.Name)
		return
	}
	if n.kind == kindPruned || n.kind == kindTried || n.kind == kindRetention {
		return
	}
	r := c.runs[n.run]
	if r == nil {
		r = &run{number: n.run}
		c.runs[n.run] = r
	}
	switch n.kind {
	case kindClaim:
		r.hasClaim = true
	case kindOwner:
		r.owner = n.owner
	case kindLog:
		r.logs = append(r.logs, Log{
			First: n.first, To: n.mark.Index, Last: n.mark, Run: n.run, SizeBytes: o.SizeBytes,
		})
	case kindIndex:
		r.index = append(r.index, IndexObject{
			From: n.fromLabel, To: n.mark.Label, Part: n.indexPart, Run: n.run,
			SizeBytes: o.SizeBytes,
		})
	case kindPart, kindManifest:
		if i := len(r.bases) - 1; i < 0 || r.bases[i].Mark != n.mark {
			r.bases = append(r.bases, Base{Mark: n.mark, Run: n.run})
			r.complete = append(r.complete, false)
		}
		i := len(r.bases) - 1
		r.bases[i].SizeBytes += o.SizeBytes
		if n.kind == kindManifest {
			r.complete[i] = true
		} else {
			b := &r.bases[i]
			if n.part != b.lastPart+1 && b.missingPart == 0 {
				b.missingPart = b.lastPart + 1
			}
			b.parts, b.lastPart = b.parts+1, n.part
		}
	}
}

// hasContent reports whether the run has more than a claim. r may be nil.
func (r *run) hasContent() bool {
	return r != nil && (r.end != nil || len(r.bases)+len(r.logs) > 0)
}

// lastLocked returns the newest run that cannot be decrypted, or nil.
func (c *Catalog) lastLocked() *run {
	if len(c.Locked) == 0 {
		return nil
	}
	return c.runs[c.Locked[len(c.Locked)-1]]
}

// lastRun returns the number of the newest run, or 0 if there is none.
func (c *Catalog) lastRun() (last uint32) {
	for number := range c.runs {
		last = max(last, number)
	}
	return last
}

func (c *Catalog) sortedRuns() []*run {
	var out []*run
	for _, r := range c.runs {
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b *run) int { return cmp.Compare(a.number, b.number) })
	return out
}

// read loads the run's claim and end objects. A missing or corrupt one is skipped here and reported
// by Verify.
func (r *run) read(ctx context.Context, from Store) error {
	r.claim, r.end = new(claim), new(end)
	err1 := r.readJSON(ctx, from, kindClaim, r.claim)
	if err1 != nil {
		r.claim = nil
	}
	err2 := r.readJSON(ctx, from, kindEnd, r.end)
	if err2 != nil {
		r.end = nil
	}
	for _, err := range []error{err1, err2} {
		if err != nil && !isLost(err) {
			return err
		}
	}
	switch {
	case r.claim != nil || r.end != nil:
	case errors.Is(err2, ErrKey):
		r.locked = err2
	case errors.Is(err1, ErrKey) && r.hasContent():
		r.locked = err1
	}
	if r.locked != nil {
		r.missing, r.broken = nil, nil
		return nil
	}
	if r.end != nil {
		r.broken = nil // the end object alone determines the run's progress
	}
	if r.claim == nil && r.end != nil && r.end.Claim != nil {
		r.claim, r.missing = r.end.Claim, nil
	}
	if len(r.bases)+len(r.logs) == 0 {
		r.missing, r.broken = nil, nil // the run was interrupted before it wrote any data
	}
	return nil
}

// isLost reports whether an error means that the content of an object is unobtainable, as
// opposed to a failed request that may succeed when retried.
func isLost(err error) bool {
	return errors.Is(err, ErrNotExist) || errors.Is(err, ErrDamaged) || errors.Is(err, ErrKey) ||
		errors.Is(err, ErrUnavailable)
}

// confirm detects base snapshots that only appear complete, because a deposed leader wrote the
// manifest after its successor had removed the parts. It checks only the snapshots that the end
// object does not list, which is rare for a complete one.
func (r *run) confirm(ctx context.Context, from Store) (err error) {
	for i, b := range r.bases {
		if r.complete[i] && r.end != nil && !slices.Contains(r.end.Bases, uint64(b.Index)) {
			var readErr error
			r.complete[i], readErr = b.hasAll(ctx, from, b.parts)
			err = errors.Join(err, readErr)
		}
	}
	return err
}

// hasAll reports whether the given number of parts is all that the manifest requires. It reports
// true for an unreadable manifest, so that the snapshot is not discarded and the damage is
// reported.
func (b Base) hasAll(ctx context.Context, from Store, parts int) (bool, error) {
	var head manifest
	err := readJSON(ctx, from, b.name(kindManifest, 0), &head)
	switch {
	case errors.Is(err, ErrNotExist):
		return false, nil // removed since the listing
	case isLost(err):
		return true, nil
	}
	return parts >= head.Parts, err
}

func (r *run) readJSON(ctx context.Context, from Store, k kind, note any) error {
	n := name{kind: k, run: r.number}
	err := readJSON(ctx, from, n, note)
	if errors.Is(err, ErrNotExist) {
		r.missing = append(r.missing, n)
	}
	if err != nil {
		r.broken = err
	}
	return err
}

func readJSON(ctx context.Context, from Store, n name, note any) error {
	data, err := from.Read(ctx, n.String())
	if err != nil {
		return withName(n, err)
	}
	return decodeJSON(n, data, note)
}

// withName adds an object's name to an error of a Store, unless the store has included it.
func withName(n name, err error) error {
	if strings.Contains(err.Error(), n.String()) {
		return err
	}
	return fmt.Errorf("%s: %w", n, err)
}

// addToHistory appends a run to the history that it continues, or starts a new history.
func (c *Catalog) addToHistory(r *run, byRun map[uint32]*History) {
	var h *History
	if r.claim != nil {
		h = byRun[r.claim.Continues]
	}
	if h == nil && r.end != nil { // the claim or the preceding run has expired
		h = c.historyWith(r.end.Base)
	}
	if h == nil {
		h = &History{ends: make(map[uint32]end)}
		c.Histories = append(c.Histories, h)
	} else if r.claim != nil {
		h.cut(group.Index(r.claim.First))
	}
	byRun[r.number] = h
	h.Runs = append(h.Runs, r.number)
	h.firsts = append(h.firsts, 0)
	if r.claim != nil {
		h.Group, h.Writer, h.signs = r.claim.Group, r.claim.Writer, r.claim.Signs
		h.firsts[len(h.firsts)-1] = group.Index(r.claim.First)
	}
	if r.end != nil {
		h.ends[r.number] = *r.end
		h.signs = r.end.Signs
	}
	for i, b := range r.bases {
		if r.complete[i] {
			h.Bases = append(h.Bases, b)
		}
	}
	h.Logs = append(h.Logs, r.logs...)
	h.Index = append(h.Index, r.index...)
}

// historyWith returns the history that contains a base snapshot, or nil.
func (c *Catalog) historyWith(base Mark) *History {
	for _, h := range c.Histories {
		if slices.ContainsFunc(h.Bases, func(b Base) bool {
			return b.Index == base.Index && b.Label == base.Label && b.Time.Equal(base.Time)
		}) {
			return h
		}
	}
	return nil
}

// cut drops the data of earlier runs from index first on, where the next run supersedes them.
func (h *History) cut(first group.Index) {
	h.Logs = slices.DeleteFunc(h.Logs, func(l Log) bool { return l.First >= first })
	for i := range h.Logs {
		h.Logs[i].To = min(h.Logs[i].To, first-1)
	}
	h.Bases = slices.DeleteFunc(h.Bases, func(b Base) bool { return b.Index >= first })
}

// finish sorts the base snapshots and logs and computes Until.
func (h *History) finish() {
	// A replacement can have the index of the base snapshot that it replaces. It stays last.
	slices.SortStableFunc(h.Bases, func(a, b Base) int { return cmp.Compare(a.Index, b.Index) })
	slices.SortFunc(h.Logs, func(a, b Log) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.To, b.To))
	})
	if n := len(h.Bases); n > 0 {
		h.Until = h.Bases[n-1].Mark
	}
	for _, l := range h.Logs {
		if l.To > h.Until.Index && l.To == l.Last.Index {
			h.Until = l.Last
		}
	}
	e := h.ends[h.lastRun()]
	if h.endIndex = e.Index; e.Index == h.Until.Index && e.Time.After(h.Until.Time) {
		h.Until.Time = e.Time // the group was idle until then
	}
}

// path returns a chain of log objects that covers the entries in (after, to]. Each is to be read
// from where the previous one ends. gap is the first entry that no object holds, or 0.
func (h *History) path(after, to group.Index) (logs []Log, gap group.Index) {
	i := 0
	for next := after + 1; next <= to; {
		best := -1
		for ; i < len(h.Logs) && h.Logs[i].First <= next; i++ {
			if h.Logs[i].To >= next && (best < 0 || h.Logs[i].To > h.Logs[best].To) {
				best = i
			}
		}
		if best < 0 {
			return logs, next
		}
		logs = append(logs, h.Logs[best])
		next = h.Logs[best].To + 1
	}
	return logs, 0
}

func (h *History) lastRun() uint32 { return h.Runs[len(h.Runs)-1] }

// runOf returns the run that should hold the entry at index.
func (h *History) runOf(index group.Index) uint32 {
	run := h.Runs[0]
	for i, first := range h.firsts {
		if first != 0 && first <= index {
			run = h.Runs[i]
		}
	}
	return run
}

// From returns the oldest restorable state. ok is false if there is none.
func (h *History) From() (m Mark, ok bool) {
	if len(h.Bases) == 0 {
		return m, false
	}
	return h.Bases[0].Mark, true
}

// newest returns the newest history that has a base snapshot, or nil.
func (c *Catalog) newest() *History {
	for _, h := range slices.Backward(c.Histories) {
		if len(h.Bases) > 0 {
			return h
		}
	}
	return nil
}

// CheckNewest returns the error with which Restore would reject a request for the newest state, or
// nil.
func CheckNewest(ctx context.Context, from Store) (err error) {
	for range maxLoadAttempts { // objects may appear to be missing while they are being written
		var c *Catalog
		if c, err = Load(ctx, from); err != nil {
			return err
		}
		if err = c.CheckNewest(); err == nil {
			return nil
		}
	}
	return err
}

// CheckNewest returns why Restore would reject a request for the newest state, or nil.
func (c *Catalog) CheckNewest() error {
	_, err := c.plan(Point{}, nil)
	return err
}

// checkNewest verifies that the last state of h is the newest one ever archived. It fails if the
// metadata shows that later objects are missing or unreadable.
func (c *Catalog) checkNewest(h *History) error {
	for _, r := range c.sortedRuns() {
		if r.number < h.lastRun() {
			continue
		}
		if r.locked != nil {
			return fmt.Errorf("the newest state is in run %d, which cannot be decrypted: %w",
				r.number, r.locked)
		}
		if r.broken != nil {
			return fmt.Errorf("%w: cannot determine the newest state: %w: specify a point in "+
				"time, or see \"kvorum archive verify --help\"", ErrNoSuchState, r.broken)
		}
		if r.end == nil {
			continue
		}
		// A later history that has lost its base snapshots must not pass for an empty one.
		later := !slices.Contains(h.Runs, r.number)
		if later && (r.end.Base.Index != 0 || r.claim != nil && r.claim.Replaces) ||
			r.end.Base.Index > h.Until.Index {
			return fmt.Errorf("%w: the base snapshot that run %d needs is missing; the newest "+
				"restorable state is at %s, %s: request it explicitly",
				ErrNoSuchState, r.number, formatTime(h.Until.Time), h.Until.state())
		}
	}
	if h.endIndex > h.Until.Index {
		return fmt.Errorf("%w: the log is missing after entry %d (%s), up to entry %d: specify "+
			"an earlier point in time", ErrNoSuchState, h.Until.Index, formatTime(h.Until.Time),
			h.endIndex)
	}
	return nil
}

// Nested returns the path of an archive below the listed location, or "" if there is none.
func (c *Catalog) Nested() string {
	for _, object := range c.Unknown {
		if dir, rest, found := strings.Cut(object, "/"+runPrefix); found {
			if _, ok := parseName(runPrefix + rest); ok {
				return dir
			}
		}
	}
	return ""
}

// errFound stops a listing early.
var errFound = errors.New("found")

// Oldest returns the oldest restorable state, or the zero Mark if there is none. It is faster than
// Load because it stops listing at the first complete base snapshot.
func Oldest(ctx context.Context, from Store) (m Mark, err error) {
	var last name // the previous part
	parts := 0    // parts listed for the current base snapshot
	err = from.List(ctx, runPrefix, "", func(o Object) error {
		n, ok := parseName(o.Name)
		if !ok || n.kind != kindPart && n.kind != kindManifest {
			return nil
		}
		if n.run != last.run || n.mark != last.mark {
			parts = 0
		}
		if last = n; n.kind == kindPart {
			parts++
			return nil
		}
		var head manifest
		if err := readJSON(ctx, from, n, &head); err != nil && !isLost(err) {
			return err
		} else if err != nil || parts < head.Parts {
			return nil
		}
		m = n.mark
		return errFound
	})
	if err != nil && !errors.Is(err, errFound) {
		return m, fmt.Errorf("read archive %s: %w", from, err)
	}
	return m, nil
}

// Newest returns the state that Restore produces for the zero Point. ok is false if there is none.
func (c *Catalog) Newest() (m Mark, ok bool) {
	if h := c.newest(); h != nil {
		return h.Until, true
	}
	return m, false
}

// formatTime formats t for messages.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
